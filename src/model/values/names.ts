/** Validates object names with Docker's rules and messages. */
import { invalid } from '../../lib/errors.ts';

const dnsName = /^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9])*$/;
const fileName = /^[a-zA-Z0-9](?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$/;
const aliasLabel = /^[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?$/;

/** Whether the name is valid as an alias: another name of a service on a network. */
export function isAlias(name: string): boolean {
  return name.length <= 253 && name.split('.').every((label) => aliasLabel.test(label));
}

/** Checks the name of a service or network. */
export function checkName(name: string): void {
  if (name === '') throw invalid('meta: name must be provided');
  if (name.length > 63) throw invalid('name must be 63 characters or fewer');
  if (!dnsName.test(name)) throw invalid('name must be valid as a DNS name component');
}

/** Checks the name of a secret or config. */
export function checkFileName(name: string): void {
  if (name.length === 0 || name.length > 64 || !fileName.test(name)) {
    throw invalid(
      'invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]',
    );
  }
}
