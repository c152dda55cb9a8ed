import type { Client } from '../../client/index.ts';
import { messageOf } from '../../lib/errors.ts';

/** The manager's guess at a service that does not exist, for messages of this client. */
export async function nameHint(client: Client, name: string): Promise<string> {
  const message = await client.services.inspect(name).then(() => '', messageOf);
  return /: did you mean .*/.exec(message)?.[0] ?? '';
}
