/** What a grant gives, for the user who is about to give it. Pure. */
import { hasStack, isGranted, type Limit, owns, readPrefix, splitGrant } from '../model/access.ts';
import type { Service } from '../model/objects.ts';
import { imageIn } from '../model/releases/image-pin.ts';
import { routesOf } from '../model/routes/routing.ts';
import { stackLabel } from '../model/services/labels.ts';
import { shownImageName } from '../model/values/image-reference.ts';
import type { ClusterView } from '../model/view.ts';
import { listForeignSpecs } from './needs.ts';

/**
 * The paths that give root even when mounted read-only, because they hold keys or the sockets of
 * daemons.
 */
const rootIfRead: readonly string[] = [
  ...['/run', '/var/run', '/proc', '/dev', '/root', '/home/*/.ssh', '/etc/shadow', '/etc/ssh', '/etc/tscluster'],
  ...['/var/lib/tscluster', '/var/lib/containerd', '/var/lib/docker'],
];
/**
 * The paths that give root when mounted writable, because the host runs or obeys what is in them.
 */
const rootIfWritten: readonly string[] = '/etc /usr /bin /sbin /lib /lib64 /boot /sys /var/spool/cron'.split(' ');

interface Granted {
  readonly kind: string;
  readonly name: string;
  readonly isReadOnly: boolean;
}

function readGrant(grant: string): Granted {
  const { kind, value } = splitGrant(grant);
  return { kind, name: value.replace(/:ro$/, ''), isReadOnly: value.endsWith(':ro') };
}

/** Whether the grant is known to lead to root on the hosts. Other binds may, too. */
export function givesRoot(grant: string): boolean {
  const { kind, name, isReadOnly } = readGrant(grant);
  if (kind !== 'bind') return false;
  const bound = splitPath(name);
  const overlaps = (path: string) => splitPath(path).every((part, at) => part === '*' || part === (bound[at] ?? part));
  return (
    /\/(tscluster|docker|containerd)\.sock$/.test(name) ||
    rootIfRead.some(overlaps) ||
    (!isReadOnly && rootIfWritten.some(overlaps))
  );
}

function splitPath(path: string): readonly string[] {
  const parts: string[] = [];
  for (const part of path.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '' && part !== '.') parts.push(part);
  }
  return parts;
}

/** Whether a stack outside the access has or uses what the grant names. */
export function reachesOtherStack(view: ClusterView, limit: Limit, grant: string): boolean {
  const { kind, name } = readGrant(grant);
  const others = listForeignSpecs(view, limit);
  const isForeign = (stack: string | undefined) => stack !== undefined && !hasStack(limit, stack);
  const usesAsOther = (users: Iterable<Service>) => [...users].some(({ spec }) => !owns(limit, spec));
  switch (kind) {
    case 'domain':
      return others.flatMap(routesOf).some(({ host }) => isGranted({ ...limit, grants: [grant] }, `domain=${host}`));
    case 'image':
      return others.some((spec) => shownImageName(imageIn(spec)).repository === name);
    case 'bind':
    case 'volume':
      return others.some(
        ({ Name, TaskTemplate }) =>
          TaskTemplate.ContainerSpec.Mounts?.some(({ Source }) => Source === name) ||
          name.startsWith(`${readPrefix(Name)}_`),
      );
    case 'network': {
      const network = view.networkByName(name);
      return isForeign(network?.spec.Labels[stackLabel]) || usesAsOther(view.servicesUsingNetwork(network?.id ?? ''));
    }
    case 'config': {
      const config = view.configByName(name);
      return isForeign(config?.spec.Labels[stackLabel]) || usesAsOther(view.servicesUsingConfig(config?.id ?? ''));
    }
    case 'secret':
    case 'route-secret': {
      const secret = view.secretByName(name);
      return isForeign(secret?.spec.Labels[stackLabel]) || usesAsOther(view.servicesUsingSecret(secret?.id ?? ''));
    }
    default:
      return false;
  }
}

/**
 * Says what a grant allows, in words that complete "it can …". The text names nothing that the
 * grant itself does not name, since the limited access reads it too.
 */
export function describeGrant(view: ClusterView, limit: Limit, grant: string): string {
  const { kind, name, isReadOnly } = readGrant(grant);
  if (givesRoot(grant))
    return `become root on every node through ${name}${isReadOnly ? ', even with ":ro"' : ''}, as with full access`;
  const whose = reachesOtherStack(view, limit, grant) ? ' of another stack' : '';
  const use = isReadOnly ? 'read' : 'read, change and delete';
  const texts: Readonly<Record<string, string>> = {
    domain: `answer the visitors of the domain ${name}${whose}, on any free path`,
    port: `publish ${name.startsWith('any') ? 'ports that the cluster chooses' : `port ${name}`} on every node`,
    network: `reach all services on the network ${name}${whose}`,
    hostname: `answer to the name ${name} on networks that it shares with other stacks`,
    secret: `read the secret ${name}${whose}`,
    config: `read the config ${name}${whose}`,
    'route-secret': `use the secret ${name}${whose} for its routes, without reading it`,
    volume: `${use} all files in the volume ${name}${whose}`,
    bind: `${use} all files at the path ${name}${whose}, on every node`,
    image: `replace the image ${name}${whose}, and so run its code in every service that names it`,
  };
  return texts[kind] ?? `use ${grant}`;
}
