/**
 * Recovers an error's details from its message. Daemons up to d540bd71 send only the message, also
 * through a newer manager.
 */
import { defined } from '../lib/defined.ts';
import type { ErrorDetails } from '../lib/error-details.ts';

const wordings: readonly (readonly [RegExp, ErrorDetails['code']])[] = [
  [/update out of sequence/, 'out_of_sequence'],
  [/port '\d+' is already in use/, 'port_in_use'],
  [/route \S+ is already in use/, 'route_in_use'],
  [/in use by task|node .*volume is in use/, 'in_use_by_task'],
  [/^page not found$/, 'unknown_endpoint'],
  [/^manager .* The change may have been made\.$/, 'manager_disk'],
];

export function detailsInMessage(message: string): ErrorDetails {
  const [, kind, name, reason] = /^failed to (?:create|update) (\w+) (.+?): (.*)$/s.exec(message) ?? [];
  return defined({
    code: wordings.find(([wording]) => wording.test(message))?.[1],
    refused: kind && name && reason ? { kind, name, reason } : undefined,
    holder: /route \S+ is already in use by service (\S+)$/.exec(message)?.[1],
    meant: /: did you mean (.*)\?$/.exec(message)?.[1]?.split(' or '),
  });
}
