import { expect, test } from 'vitest';
import { Listeners } from './listeners.ts';

test('a function that subscribes twice has two subscriptions', () => {
  const listeners = new Listeners<[number]>();
  const seen: number[] = [];
  const listener = (value: number) => void seen.push(value);
  const end = listeners.add(listener);
  listeners.add(listener);
  listeners.emit(1);
  end();
  end();
  listeners.emit(2);
  expect(seen).toEqual([1, 1, 2]);
});

test('a listener that is added during an event gets only later ones', () => {
  const listeners = new Listeners<[number]>();
  const seen: number[] = [];
  const end = listeners.add(() => {
    end();
    listeners.add((value) => seen.push(value));
  });
  listeners.emit(1);
  listeners.emit(2);
  expect(seen).toEqual([2]);
});
