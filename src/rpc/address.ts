/** The parts of `host:port` or `[host]:port`, as sockets take them. */
export function splitAddress(addr: string): { readonly host: string | undefined; readonly port: number } {
  const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(addr) ?? [];
  return { host, port: Number(port) };
}
