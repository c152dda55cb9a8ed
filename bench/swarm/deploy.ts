/** A stack of ten services, deployed again and waited for, by each side's own client. */
import { execute } from '../../test/e2e/hosts.ts';
import type { Ground } from './subject.ts';

export async function deploy({ leader, orchestrator, image }: Ground): Promise<Record<string, number>> {
  const timed = async (args: readonly string[], input = '') => {
    const start = performance.now();
    const { code, stderr } = await (orchestrator === 'swarm'
      ? execute('docker', ['-H', `unix://${leader.socket}`, ...args], { input, timeoutMs: 600_000 })
      : leader.cli(args, input));
    if (code !== 0) throw new Error(`${args.join(' ')}: ${stderr}`);
    return performance.now() - start;
  };
  const release = (number: number) =>
    timed(['stack', 'deploy', '--detach=false', '--resolve-image=never', '-c', '-', 'ten'], stackFile(image, number));
  await release(1);
  const figures = { deploy: await release(2), 'deploy unchanged': await release(2) };
  await timed(['stack', 'rm', 'ten']);
  return figures;
}

/** Only the first service differs between releases. */
function stackFile(image: string, release: number): string {
  const command = ['sh', '-c', "trap 'exit 0' TERM; sleep 100000 & wait"];
  const services = Array.from({ length: 10 }, (_, at) => [
    `s${at}`,
    { image, command, networks: ['host'], environment: { RELEASE: String(at === 0 ? release : 1) } },
  ]);
  return JSON.stringify({
    version: '3.8',
    services: Object.fromEntries(services),
    networks: { host: { external: true } },
  });
}
