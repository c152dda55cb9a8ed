import { expect, test } from 'vitest';
import { seededRandom } from '../../../lib/random.ts';
import { readQuery } from './message.ts';
import { changesBetween, Deriver, noRecords } from './records.ts';
import { resolve } from './resolve.ts';
import { desired, endpoint, network, question, sandbox, service } from './testing/state.ts';
import { Zone } from './zone.ts';

const zone = new Zone();
const state = desired({
  sandboxes: [sandbox('t1', '172.28.1.2', ['net'])],
  networks: [network('net', ['10.0.1.0/24'])],
  services: [service('web', { net: ['10.0.1.2/24'] }, { aliases: ['shop.test'] })],
  endpoints: [endpoint('w', 'web', { net: ['10.0.1.9/24'] }, { names: ['web.1.w', 'w', 'mail.shop.test'] })],
});
zone.apply(changesBetween(noRecords, new Deriver().records(state)));

test.each([
  ['shop.test', 'TXT SOA NS CAA'],
  ['Mail.Shop.test', 'TXT SOA NS CAA'],
  ['web', ''],
  ['tasks.web', ''],
  ['web.net-name', ''],
  ['web.1.w', ''],
])('of the questions for %s, the outside resolver gets "%s"', (name, types) => {
  const forwarded = ['A', 'AAAA', 'MX', 'SRV', 'ANY', 'TXT', 'SOA', 'NS', 'CAA'].filter(
    (type) => resolve(zone, zone.asker('172.28.1.2'), readQuery(question(name, type)), seededRandom(1)) === 'forward',
  );
  expect(forwarded.join(' ')).toBe(types);
});
