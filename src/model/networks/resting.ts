/** The freed virtual IPs of a network, which rest before they are given out again. Pure. */

import type { Network } from '../objects.ts';

/** An address without its prefix, and the end of its quarantine in ms since the epoch. */
export type Resting = readonly [address: string, until: number];

const prefix = 'resting ';

/** Lists the addresses of both stored forms, also those whose quarantine has ended. */
export function listResting(network: Network | undefined): readonly Resting[] {
  const fields = Object.keys(network ?? {}).filter(isRestingField);
  return [
    ...Object.entries(network?.resting ?? {}),
    ...fields.map((field): Resting => [field.slice(prefix.length), network?.[field] ?? 0]),
  ];
}

/** Returns the network with these resting addresses and no others. */
export function withResting(network: Network, resting: readonly Resting[]): Network {
  const others = Object.entries(network).filter(([field]) => field !== 'resting' && !isRestingField(field));
  const stored = resting.map(([address, until]) => [prefix + address, until]);
  return Object.fromEntries([...others, ...stored]);
}

function isRestingField(field: string): field is `resting ${string}` {
  return field.startsWith(prefix);
}
