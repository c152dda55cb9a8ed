import { expect, test } from 'vitest';
import { searchEvents } from './events.ts';

const makeEvent = (Action: string, name: string) => ({ Type: 'service', Action, Actor: { Attributes: { name } } });
const events = [
  makeEvent('remove', 'Ledger'),
  makeEvent('exec_start: mysql -phunter2', 'db.1'),
  ...Array.from({ length: 600 }, (_, at) => makeEvent('update', `tick${at}`)),
];
const search = (text: string, values = 'hidden') => searchEvents({ events: () => events }, { text, values });

test('a search finds an event behind the newest 500, and returns at most the newest 500', async () => {
  expect(await search(' ledg')).toEqual([events[0]]);
  expect(await search('tick')).toEqual(events.slice(-500));
});

test('a search does not confirm the guess of a hidden argument', async () => {
  expect(await search('hunter2')).toEqual([]);
  expect(await search('hunter2', 'shown')).toEqual([events[1]]);
});
