import type { Client } from '../../client/index.ts';
import { detailsOf } from '../../lib/errors.ts';
import { hintOf } from '../../model/lookup.ts';

/**
 * Asks the manager which service a user may have meant by an unknown name, and returns a hint for
 * this client's messages.
 */
export async function nameHint(client: Client, name: string): Promise<string> {
  const meant = await client.services.inspect(name).then(
    () => [],
    (error: unknown) => detailsOf(error).meant,
  );
  return hintOf(meant ?? []);
}
