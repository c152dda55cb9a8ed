/**
 * profile.ts loads this into the daemons. SIGUSR2 starts V8's profiler; the next writes its file.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';

let session;
process.on('SIGUSR2', async () => {
  let result = {};
  if (session === undefined) {
    session = new Session();
    session.connect();
    await session.post('Profiler.enable');
    await session.post('Profiler.start');
  } else result = (await session.post('Profiler.stop')).profile;
  const path = `${process.env.PROBE_DIR}/${process.pid}`;
  writeFileSync(`${path}.new`, JSON.stringify(result));
  renameSync(`${path}.new`, path);
});
