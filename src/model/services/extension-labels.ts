import { ownLabels } from './labels.ts';

/** The labels of the `x-` keys, which Docker's client drops from a stack file. */
export const extensionLabels: readonly { readonly name: string; readonly stackKey?: string }[] = Object.values(
  ownLabels,
).filter(({ stackKey }) => stackKey?.startsWith('x-'));
