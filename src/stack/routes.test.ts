import { expect, test } from 'vitest';
import { routeList } from '../model/routes/route.ts';
import { convertStack } from './convert.ts';
import { mergeFiles } from './file/merge.ts';
import { parseSource } from './file/parse.ts';

function labelOf(...texts: string[]): string {
  const file = mergeFiles(texts.map((text) => parseSource({ name: 'stack.yml', text }, {}, (path) => path)));
  const { services } = convertStack({ stack: 'st', file, contents: new Map() });
  return services.at(-1).spec.Labels['tscluster.routes'];
}

const web = (...routes: string[]) =>
  `services:\n  web:\n    image: nginx\n    x-routes:\n${routes.map((route) => `      - ${route}\n`).join('')}`;

test("routes become one label, with the stack's names of secrets", () => {
  const file = web(
    'Shop.Example.com.:3000',
    '{ host: shop.example.com, path: /api/, port: 8000, strip: true }',
    '{ host: www.shop.example.com, redirect: shop.example.com }',
    '{ host: "*.example.com", port: 80, certificate: wild, auth: staff }',
    'rpc.internal:50051,protocol=h2c,tls=internal',
  );
  expect(labelOf(`${file}secrets: { wild: { external: true }, staff: { content: "a:b" } }`).split(' ')).toEqual([
    'shop.example.com:3000',
    'shop.example.com/api:8000,strip=true',
    'host=www.shop.example.com,redirect=shop.example.com',
    '*.example.com:80,certificate=wild,auth=st_staff',
    'rpc.internal:50051,protocol=h2c,tls=internal',
  ]);
});

test.each([
  ['path: /blog, redirect: B.test/news/', 'path=/blog,redirect=b.test/news'],
  ['path: /blog, redirect: b.test/', 'path=/blog,redirect=b.test/'],
  ['path: /blog, redirect: /news', 'path=/blog,redirect=a.test/news'],
  ['redirect: b.test/', 'redirect=b.test'],
  ['redirect: "https://b.test:8443/A/?a=1&b=%2C#c"', 'redirect=https://b.test:8443/A/?a=1&b=%2C#c'],
])('a route with "%s" has the label "%s"', (keys, label) => {
  expect(labelOf(web(`{ host: a.test, ${keys} }`))).toBe(`host=a.test,${label}`);
  expect(routeList.parse(`host=a.test,${label}`, '')[0].redirect).toBe(label.split('redirect=')[1]);
});

test('a later file replaces the route of the same address', () => {
  expect(labelOf(web('a.test:80', 'b.test:80'), web('{ host: a.test, port: 81, tls: off }'))).toBe(
    'b.test:80 a.test:81,tls=off',
  );
});

test.each([
  ['a b.test:80', '"a b.test" is not a host name'],
  ['a;b.test:80', '"a;b.test" is not a host name'],
  ['a_b.test:80', '"a_b.test" is not a host name'],
  ['bücher.test:80', '"bücher.test" is not a host name: write it in Punycode'],
  ['{ host: "b.test,auth=x", port: 80 }', '"b.test,auth=x" is not a host name'],
  ['{ host: "b.test\\n", port: 80 }', '"b.test\\n" is not a host name'],
  ['a.test/x/..:80', '"/x/.." is not a path'],
  ['a.test/%2e:80', '"/%2e" is not a path'],
  ['{ host: a.test, path: /1/2/3/4/5, port: 80, strip: true }', '"/1/2/3/4/5" has more'],
  ['b.test:0', '"0" is not a number from 1 to 65535'],
  ['b.test', '"b.test": use HOST[/PATH]:PORT'],
  ['https://b.test:80', 'use HOST[/PATH]:PORT'],
  ['b.test:80,header=Cache-Control:public,max-age=5', 'as %2C'],
  ['b.test:80,constructor=x', 'unknown key "constructor"'],
  ['{ host: b.test, port: 80, strp: true }', 'strp is not allowed: did you mean strip?'],
  ['{ host: b.test }', 'port or a redirect'],
  ['{ host: b.test, redirect: b.test }', 'b.test cannot redirect to b.test'],
  ['{ host: b.test, redirect: / }', 'b.test cannot redirect to b.test'],
  ['{ host: "*.b.test", redirect: /x }', 'cannot redirect to *.b.test/x'],
  ['{ host: b.test, redirect: //c.test }', 'is not a path'],
  ['{ host: b.test, redirect: "c.test/x?y" }', 'is not a URL: begin with https://'],
  ['{ host: b.test, redirect: "javascript://c.test" }', 'is not a URL'],
  ['{ host: b.test, redirect: "https://a:b@c.test" }', 'has a user or password'],
  ['{ host: b.test, redirect: "https://c.test/a,tls=off" }', 'write "," in the URL as %2C'],
  ['{ host: b.test, redirect: "https://c.test/a;b" }', 'as %3B'],
  ['{ host: b.test, redirect: "https://c.test/a|b" }', 'as %7C'],
  ['{ host: b.test, redirect: "https://c.test/a\\nb" }', 'as %0A'],
  ['{ host: b.test, path: /1/2/3/4/5, redirect: c.test/x }', 'has more: give a URL'],
  ['{ host: b.test, port: 80, tls: own }', '"own"'],
  ['{ host: b.test, port: 80, auth: "" }', '"" is not the name of a secret'],
  ['{ host: b.test, port: 80, auth: }', 'auth has no value'],
  ['{ host: b.test, port: 80, certificate: ~ }', 'certificate has no value'],
  ['{ host: b.test, port: 80, allow: }', 'allow has no value'],
  ['{ host: b.test, port: 80, allow: [] }', 'allow has no value'],
  ['{ host: b.test, port: 80, allow: [""] }', 'not a block of IP addresses'],
  ['b.test:80,allow=192.0.2.0/33', 'not a block of IP addresses'],
  ['b.test:80,header=Server', 'use NAME:VALUE'],
  ['b.test:80,header=Server:a%0Ab', 'has a line break'],
  ['b.test:80,header=Server:a,header=server:b', 'Server is given twice'],
  ['b.test:80,strip_auth=true', 'strip_auth needs auth'],
])('%s is refused with its line', (route, reason) => {
  expect(() => labelOf(web('a.test:80', route))).toThrow('stack.yml:6: ');
  expect(() => labelOf(web('a.test:80', route))).toThrow(reason);
});

test.each([
  ['    deploy: { mode: replicated-job }', 'route a.test: a job cannot have routes'],
  ['    network_mode: host', 'route a.test cannot lead to network "host"'],
  ['    network_mode: none', 'route a.test cannot lead to network "none"'],
  ['      - a.test/:81', 'route a.test is already in use by this service'],
  ['      - b.test:80,auth=staff', 'x-routes.1: undefined secret "staff"'],
  ['  api: { image: x, x-routes: ["a.test/api:80,tls=off"] }', 'all routes of a host need the same'],
])('a route is refused beside %s', (more, reason) => {
  expect(() => labelOf(web('a.test:80') + more)).toThrow(reason);
});

test('allow takes blocks and addresses', () => {
  const file = web('{ host: a.test, port: 80, auth: s, strip_auth: true, allow: [192.0.2.0/24, "2001:db8::1"] }');
  expect(labelOf(`${file}secrets: { s: { external: true } }`)).toBe(
    'a.test:80,auth=s,strip_auth=true,allow=192.0.2.0/24,allow=2001:db8::1/128',
  );
});

test.each(['x-schedule', 'x-exclusive'])("%s needs a value, unlike Compose's keys", (key) => {
  expect(() => labelOf(`${web('a.test:80')}    ${key}:\n`)).toThrow(`stack.yml:6: services.web.${key} has no value`);
  expect(labelOf(`${web('a.test:80')}    ports:\n    labels: { auth: }\n    ${key}: !reset\n`)).toBe('a.test:80');
});

test.each(['*/5 * * * *', '@daily'])('the schedule %s without quotes is explained', (cron) => {
  expect(() => labelOf(`services:\n  job:\n    x-schedule: ${cron}\n`)).toThrow('put it in quotes');
});

const withHeader = (line: string) =>
  web(`host: a.test\n        port: 80\n        headers:\n          server: ""\n          ${line}`);

test.each([
  [String.raw`"a, b=c %20 100% %C2%A0 \u00a0\u2003\t€ $$x"`, 'a, b=c %20 100% %C2%A0 \u00a0\u2003\t€ $x'],
  [">\n            default-src 'self';\n            img-src *", "default-src 'self'; img-src *"],
  ['0', '0'],
  ['1.10', '1.10'],
])('the value %s of a header passes the label as it was written', (written, value) => {
  const [{ headers }] = routeList.parse(labelOf(withHeader(`X-Robots-Tag: ${written}`)), '');
  expect(headers).toEqual({ Server: '', 'X-Robots-Tag': value });
});

test.each([
  ['cannot set the header "Set-Cookie"', 'Set-Cookie: a'],
  ['has a line break', String.raw`X-Robots-Tag: "a\r\nb: c"`],
  ['is too long', `X-Robots-Tag: ${'ü'.repeat(1_501)}`],
  ['has no value', 'X-Robots-Tag:'],
  ['to remove it', 'X-Powered-By: false'],
])('a header is refused with its own line: %s', (reason, line) => {
  expect(() => labelOf(withHeader(line))).toThrow(new RegExp(`stack.yml:9: .*${reason}`));
});
