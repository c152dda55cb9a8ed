import { expect, onTestFinished, test } from 'vitest';
import { answer } from '../containers/node.ts';
import { runContainer, taskId } from '../testing/container.ts';
import { TestApi } from '../testing/fake-node.ts';

test('a node keeps 64 abandoned commands, and never kills one that has a client', async () => {
  const api = await TestApi.make();
  onTestFinished(() => api.app.close());
  const executor = await runContainer(api);
  const exec = executor.exec.bind(executor);
  const ended: unknown[] = [];
  executor.exec = async (id, options) => {
    const execution = await exec(id, options);
    void execution.exitCode.then(() => ended.push(options.args[1]));
    return execution;
  };
  const options = { env: [], user: '', directory: '', privileged: false, terminal: true, input: true, output: true };
  for (let at = 0; at <= 66; at++) {
    const stream = await api.node.openStream('');
    stream.send({ kind: 'exec', taskId, args: ['cat', String(at)], ...options });
    await answer(stream, 'started');
    if (at > 0) stream.close();
  }
  await expect.poll(() => ended).toEqual(['1', '2']);
});
