import { describe, expect, test } from 'vitest';
import { emptyNetworkState } from '../../../model/networks/network.ts';
import { networkContract } from './contract.ts';
import { FakeNetworkDriver } from './fake.ts';

describe('the fake network', () => {
  test.each(networkContract.map((check) => [check.name, check] as const))('%s', async (_, check) => {
    const driver = new FakeNetworkDriver();
    await driver.start();
    const reopen = async () => {
      await driver.close();
      return driver.reopen();
    };
    await check.run({ driver, reopen });
  });
});

test('a state that failed is applied and reported once it succeeds', async () => {
  const driver = new FakeNetworkDriver();
  let reported = 0;
  driver.onProblems(() => reported++);
  const states = [1, 2].map((version) => ({ ...emptyNetworkState, version }));
  const [first = emptyNetworkState, second = emptyNetworkState] = states;
  await driver.apply(first);
  driver.setFailing(true);
  await driver.apply(second);
  expect([driver.inPlace(), reported]).toEqual([first, 0]);
  driver.setFailing(false);
  expect([driver.inPlace(), reported]).toEqual([second, 1]);
});
