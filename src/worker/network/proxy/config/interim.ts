/**
 * Keeps an answer whole that follows an interim one, such as `103 Early Hints`. HAProxy marks a 1xx
 * answer as the end of the message, which cuts a final answer in the same buffer.
 */

/**
 * A filter in Lua that removes the mark. HAProxy 2.6 gives each Lua state 3 MB of tables about its
 * backends, and Lua lets garbage grow in proportion. So the file first drops those tables, also in
 * the shared state, which has the number 0 and runs no filter.
 */
export const interimFilter = `core.register_init(function()
  core.proxies, core.backends, core.frontends = nil, nil, nil
  collectgarbage()
end)
if core.thread == 0 then return end
local Filter = { id = "interim", flags = filter.FLT_CFG_FL_HTX }
Filter.__index = Filter
function Filter:new() return setmetatable({}, Filter) end
function Filter:http_headers(txn, answer)
  if not answer:is_resp() or answer:output() == 0 or not answer:eom() then return end
  local status = txn.f:status()
  if txn.f:method() == "HEAD" or status == 101 or status == 204 or status == 304 then return end
  local length = tonumber(txn.f:res_hdr_val("content-length"))
  local isChunked = txn.f:res_hdr_cnt("transfer-encoding") > 0
  if isChunked or (length ~= nil and txn.f:res_body_len() < length) then answer:unset_eom() end
end
core.register_filter("interim", Filter, function(one) return one end)
`;

/**
 * The suffixes of the two sets of hops and routers. A filter takes no condition, and this one
 * doubles the cost of a request. So only the set for pages has it.
 */
export const lanes = ['', '_pages'] as const;
export type Lane = (typeof lanes)[number];

/** Returns the lines that give a section of this lane its filter. */
export function writeFilter(lane: Lane): string {
  return lane === '' ? '' : '\n.if feature(LUA)\n  filter lua.interim\n.endif';
}
