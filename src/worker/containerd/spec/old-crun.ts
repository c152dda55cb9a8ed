/** Changes to a runtime spec that make a crun before 1.21 act as runc does. Pure. */
import type { OciProcess } from '../exec/process.ts';
import type { OciMount } from './spec.ts';

/** Marks a container whose `HOME` is its user's, so that a command of another user gets its own. */
export const userHomeAnnotation = 'tscluster.user-home';

interface OciSpec {
  readonly process: OciProcess;
  readonly mounts: readonly OciMount[];
}

/**
 * Adapts a runtime spec to an old crun. `home` is the home folder of the container's user in the
 * image.
 */
export function adaptToOldCrun(spec: object, home: string): object {
  const { process, mounts } = spec as OciSpec;
  // We set HOME, because crun sets none for a user that /etc/passwd lacks. With a mounted passwd we
  // leave that to crun, since only crun can read that file.
  const hasOtherUsers = mounts.some(({ destination }) => ['/etc', '/etc/passwd'].includes(destination));
  const setsHome = !hasOtherUsers && !process.env.some((entry) => entry.startsWith('HOME='));
  return {
    ...spec,
    ...(setsHome && { annotations: { [userHomeAnnotation]: 'true' } }),
    process: {
      ...process,
      ...(setsHome && { env: [...process.env, `HOME=${home}`] }),
      // Before 1.9 crun skips a 0, and the container inherits containerd's protection.
      oomScoreAdj: process.oomScoreAdj || 1,
    },
  };
}
