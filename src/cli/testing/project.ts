/** A folder with a stack's files, and commands that run in it against the real API. For tests. */
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { TestApi } from '../../api/testing/fake-node.ts';
import { createClient } from '../../client/index.ts';
import type { ApiVolume } from '../../model/messages/api-types.ts';
import type { NodePaths } from '../../model/messages/paths.ts';
import { runCommand } from './fake-daemon.ts';

export type Files = Record<string, string | Buffer | object>;

export async function project(files: Files) {
  const api = await TestApi.make();
  const top = mkdtempSync(join(tmpdir(), 'tsc-compose-'));
  await api.app.listen({ path: join(top, 'api.sock') });
  onTestFinished(async () => {
    await api.app.close();
    rmSync(top, { recursive: true });
  });
  const env: Record<string, string | undefined> = {
    TSCLUSTER_HOST: `unix://${top}/api.sock`,
    PATH: process.env['PATH'],
    HOME: top,
  };
  const self = {
    api,
    /** The shell's variables. */
    env,
    cwd: join(top, 'app'),
    /** Undefined: the daemon is a release. */
    nodes: [node('n1')] as NodePaths[],
    /** Undefined: the API lists them. */
    volumes: undefined as ApiVolume[] | undefined,
    view: () => api.node.store.view,
    path: (name: string) => join(self.cwd, name),
    write(more: Files) {
      for (const [name, content] of Object.entries(more)) {
        mkdirSync(dirname(self.path(name)), { recursive: true });
        writeFileSync(
          self.path(name),
          typeof content === 'string' || Buffer.isBuffer(content) ? content : JSON.stringify(content),
        );
      }
    },
    move() {
      renameSync(self.cwd, join(top, 'other'));
      self.cwd = join(top, 'other');
    },
    run: (line: string, world = {}) =>
      runCommand(line.trim().split(' '), {
        ...world,
        env,
        cwd: self.cwd,
        async createClient(endpoint) {
          const client = createClient(endpoint);
          if (self.volumes !== undefined) client.volumes.listAbout = async () => ({ Volumes: self.volumes ?? [] });
          return Object.assign(client, {
            findPaths: async () => self.nodes,
          });
        },
      }),
    deploy: (rest = 'app') => self.run(`stack deploy -d --resolve-image never ${rest}`),
    task: (name = 'app_a') => self.view().serviceByName(name)?.spec.TaskTemplate ?? expect.fail(`no ${name}`),
    mount: (name?: string) => self.task(name).ContainerSpec.Mounts?.[0],
    secret: () => self.task().ContainerSpec.Secrets?.[0]?.SecretID,
  };
  self.write(files);
  return self;
}

export function node(Hostname: string, State: NodePaths['State'] = 'answered', ...Paths: string[]): NodePaths {
  return { Hostname, State, Paths };
}

export const file = (services: object, more = {}) => ({ 'compose.yaml': { services, ...more } });
export const mounting = (...volumes: unknown[]) => file({ a: { image: 'x', volumes } });
export const says = (code: number, pattern: RegExp) => ({ code, stderr: expect.stringMatching(pattern) });
