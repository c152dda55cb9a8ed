const building = 'build on your own machine, with `tscluster stack deploy --build`';

/** Endpoints of the Docker Engine API for one engine. The answer says what to use instead. */
const instead: Readonly<Record<string, string>> = {
  containers: 'containers are those of services; create, change and remove these',
  exec: 'commands in running tasks cannot be run from here',
  images:
    'nodes pull the images of their tasks by themselves; `tscluster image load` adds one, `image save` writes one, `image ls` lists them, `image prune` removes them',
  volumes: 'a volume does not change; create another one and copy the files',
  networks: 'containers join the networks of their service; change them with `tscluster service update --network-add`',
  build: building,
  session: building,
  commit: building,
  plugins: 'log drivers are built in; run a volume plugin on the nodes, with its socket in /run/docker/plugins',
  system: 'use `tscluster info`',
};

/**
 * Explains why this path is not served. Returns undefined if Docker does not have the path either.
 */
export function notServed(url: string): string | undefined {
  const noun = /^\/([a-z]+)/.exec(url)?.[1] ?? '';
  if (!Object.hasOwn(instead, noun)) return undefined;
  return `${noun} API is not served by tscluster: ${instead[noun]}`;
}

/** `docker inspect` tries these objects of an engine before services, tasks and networks. */
const things: Readonly<Record<string, string>> = {
  images: 'image',
  plugins: 'plugin',
};

/**
 * Returns Docker's not-found message for a path that inspects one of `things`, and undefined for
 * other paths.
 */
export function noSuchThing(method: string, url: string): string | undefined {
  const match = /^\/([a-z]+)\/([^?]+)\/json(?:\?|$)/.exec(url);
  const [noun = '', name = ''] = match?.slice(1) ?? [];
  if (method !== 'GET' || !Object.hasOwn(things, noun)) return undefined;
  return `No such ${things[noun]}: ${name}`;
}
