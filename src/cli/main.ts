/** The `tscluster` executable. A package bundles it as CommonJS, which has no top-level `await`. */
async function main(argv: readonly string[]): Promise<void> {
  // The DNS process starts here. It is small and must not load the whole client.
  if (argv[0] === 'names') {
    const { runNames } = await import('../node/daemon/dns-process.ts');
    return runNames(argv.slice(1));
  }
  // The process that serves each `cp` on a node starts here too.
  if (argv[0] === '__copy') return (await import('../node/copy/process.ts')).runCopy(argv.slice(1));
  if (argv[0] === 'daemon') (await import('../node/daemon/v8-flags.ts')).tuneV8();
  const [{ run }, { realWorld }] = await Promise.all([import('./run.ts'), import('./world.ts')]);
  if (argv[0] === '__complete') {
    const { complete } = await import('./completion/complete.ts');
    const lines = await complete(argv.slice(1), realWorld());
    // A request that got no answer in time must not keep the shell waiting.
    return void process.stdout.write(lines.map((line) => `${line}\n`).join(''), () => process.exit());
  }
  process.exitCode = 1; // a command that never finishes must not look successful
  process.exitCode = await run(argv, realWorld());
  // Parts that failed to start may have left something open, which must not keep the process alive.
  if (argv[0] === 'daemon') process.exit();
}

void main(process.argv.slice(2));
