/** Which VXLAN ports of this host another program has, and which have been this node's. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import {
  findVxlanObstacle,
  parseForeignPorts,
  usedPortFile,
  type VxlanUse,
  vxlanScript,
} from '../../model/networks/foreign-vxlan.ts';
import { run } from '../../worker/system/run.ts';

export class VxlanPorts {
  readonly #dataDir: string;
  readonly #prefix: string;
  readonly #log: Log;

  /** `prefix` begins the names of the node's network namespaces. */
  constructor(dataDir: string, prefix: string, log: Log) {
    this.#dataDir = dataDir;
    this.#prefix = prefix;
    this.#log = log;
  }

  /**
   * Refuses a data path port that another program uses, because the node would cut that program's
   * traffic. Errors: `failed_precondition`.
   */
  async refuseForeign(use: VxlanUse): Promise<void> {
    const input = `data=$1 prefix=$2\n${vxlanScript}\n`;
    const output = await run('sh', ['-s', '--', this.#dataDir, this.#prefix], { input });
    const obstacle = findVxlanObstacle(parseForeignPorts(output), use);
    if (obstacle !== undefined) throw new ClusterError('failed_precondition', obstacle);
  }

  /**
   * Records that this node has used the port, so that a later `init` or `join` on it is not
   * refused, which repairs need. Never throws.
   */
  async noteUsed(port: number | undefined): Promise<void> {
    if (port === undefined) return;
    await writeFile(join(this.#dataDir, usedPortFile), `${port}\n`, { mode: 0o600 }).catch((error: unknown) =>
      this.#log.warn('noting the port of the data path', { reason: messageOf(error) }),
    );
  }
}
