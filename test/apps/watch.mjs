// watch.mjs ADDRESS COUNT: watches the key `watched` of etcd on that many connections, which send
// nothing more, not even a keepalive. Prints the state of all of them at each change.
import { request } from 'node:http';
import { createInterface } from 'node:readline';

const [host, count] = process.argv.slice(2);
const watches = Array.from({ length: Number(count) }, () => ({ isOpen: true }));

for (const watch of watches) {
  const note = (news) => {
    Object.assign(watch, news);
    console.log(JSON.stringify(watches));
  };
  const close = () => note({ isOpen: false });
  const read = (line) => {
    const { header, events = [] } = JSON.parse(line).result ?? {};
    if (header !== undefined) note({ member: header.member_id });
    for (const { kv } of events) note({ value: atob(kv.value) });
  };
  request({ host, port: 2379, method: 'POST', path: '/v3/watch', agent: false }, (response) => {
    createInterface(response).on('line', read).on('error', close).on('close', close);
  })
    .on('error', close)
    .end(JSON.stringify({ create_request: { key: btoa('watched') } }));
}
