import type { Client } from '../../client/index.ts';
import { detailsOf } from '../../lib/errors.ts';
import { hintOf } from '../../model/lookup.ts';

/** The manager's guess at a service that does not exist, for messages of this client. */
export async function nameHint(client: Client, name: string): Promise<string> {
  const meant = await client.services.inspect(name).then(
    () => [],
    (error: unknown) => detailsOf(error).meant,
  );
  return hintOf(meant ?? []);
}
