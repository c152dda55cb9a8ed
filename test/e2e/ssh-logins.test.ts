/** What a command with three addresses costs its user, by the logs of real sshd before a scripted daemon. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createListener } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { writeFiles } from '../../scripts/package/tree.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { lacks } from '../support/ability.ts';
import { tscluster } from './hosts.ts';

const names = ['n1', 'n2', 'n3'];
const passphrase = ' open \\n $esame';
let dir: string;
const servers: ChildProcess[] = [];
const read = (name: string) => readFileSync(join(dir, name), 'utf8');
const count = (pattern: RegExp) => names.map((name) => read(`${name}.log`).match(pattern)?.length ?? 0);
const configure = (lines: string) => writeFiles(dir, { config: `${lines}\nHost *\n${read('common')}` });

const daemon = createServer(({ url }, response) => {
  const nodes = [{ ID: 'a', ManagerStatus: { Leader: true } }];
  response.end(JSON.stringify(url.includes('/nodes') ? nodes : { Swarm: { NodeID: 'a', Cluster: { ID: 'ours' } } }));
});

/** Returns the client's configuration for it. */
async function startSshd(name: string): Promise<string> {
  const free = createListener().listen(0, '127.0.0.1');
  await once(free, 'listening');
  const { port } = free.address();
  await once(free.close(), 'close');
  const boot = `mount -t tmpfs -o mode=755 none /run; mkdir /run/sshd; mount --bind passwd /etc/passwd
    exec ${realpathSync(findProgram('sshd'))} -D -f ${dir}/sshd_config -p ${port} -E ${dir}/${name}.log`;
  servers.push(spawn('unshare', ['--mount', 'sh', '-ec', boot], { cwd: dir, stdio: 'inherit' }));
  await vi.waitFor(() => expect(read(`${name}.log`)).toContain('Server listening'), 100_000);
  return `Host ${name}\nPort ${port}`;
}

/** Runs a command on a terminal, and types an answer to each question. */
async function run(answers: string[], variables = {}) {
  const TSCLUSTER_HOST = names.map((name) => `ssh://tester@${name}${dir}/api.sock`).join();
  const env = { PATH: `${dir}/bin:${process.env['PATH']}`, HOME: dir, TMPDIR: dir, TSCLUSTER_HOST, ...variables };
  const line = `trap : INT; ${process.execPath} ${tscluster} config rm a; code=$?
    until stty -a | grep -q ' echo '; do sleep 0.1; done; exit $code`;
  const child = spawn('script', ['-qec', line, '/dev/null'], { env });
  let [screen, questions] = ['', 0];
  child.stdout.on('data', (chunk) => {
    screen += chunk;
    while (questions < screen.split(/Enter passphrase|continue connecting/).length - 1)
      child.stdin.write(`${answers[questions++]}\r`);
  });
  const [code] = await once(child, 'close');
  expect(screen).not.toMatch(/esame|debug1/);
  return { code, screen, questions };
}

async function expectLogins(counts: number[]): Promise<void> {
  await expect.poll(() => readdirSync(dir).join()).not.toContain('tscluster-ssh-');
  expect([count(/Connection from/g), count(/Accepted publickey/g)]).toEqual([counts, counts]);
  expect(count(/(closed|reset|Disconnected).*preauth/g)).toEqual([0, 0, 0]);
}

describe.skipIf(lacks('sshd'))('three SSH addresses', () => {
  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'tsc-logins-'));
    for (const [name, phrase] of Object.entries({ plain: '', locked: passphrase }))
      execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-a', '1', '-N', phrase, '-f', join(dir, name)]);
    writeFiles(dir, {
      passwd: `tester:*:0:0::${dir}:/bin/sh\nsshd:*:4199:65534::/:/bin/false\n`,
      sshd_config: `ListenAddress 127.0.0.1
        HostKey ${dir}/plain
        AuthorizedKeysFile plain.pub locked.pub
        AuthenticationMethods publickey
        KexAlgorithms curve25519-sha256
        StrictModes no
        LogLevel VERBOSE
        SetEnv PATH=${dirname(process.execPath)}:/usr/bin\n`,
      known_hosts: `* ${read('plain.pub')}`,
      'bin/ssh': `#!/bin/sh\nexec ${findProgram('ssh')} -F ${dir}/config "$@"`,
      user: `#!/bin/sh\necho asked >>${dir}/questions; sleep 3; printf '%s\\n' "$ANSWER"`,
    });
    const common = `HostName 127.0.0.1\nIdentityFile ${dir}/locked\nUserKnownHostsFile ${dir}/known_hosts`;
    writeFiles(dir, { common: [common, ...(await Promise.all(names.map(startSshd)))].join('\n') });
    await once(daemon.listen(join(dir, 'api.sock')), 'listening');
  });
  beforeEach(() => {
    writeFiles(dir, { questions: '', 'n1.log': '', 'n2.log': '', 'n3.log': '' });
    configure('');
  });
  afterEach(async () => {
    await expect.poll(() => readdirSync(dir).join()).not.toContain('tscluster-ssh-');
  });
  afterAll(() => {
    for (const server of servers) server.kill();
    daemon.close();
    rmSync(dir, { recursive: true });
  });

  test('a passphrase is asked once, unseen, for one login', async () => {
    expect(await run([passphrase])).toMatchObject({ code: 0, questions: 1 });
    await expectLogins([1, 0, 0]);
  });

  test('a new host key and a mistyped passphrase need no second login', async () => {
    configure('UserKnownHostsFile /dev/null');
    const screen = expect.stringContaining('? yes');
    expect(await run(['yes', 'typo', passphrase])).toEqual({ code: 0, questions: 3, screen });
    await expectLogins([1, 0, 0]);
  });

  test("the user's own program for questions is used", async () => {
    const env = { SSH_ASKPASS: join(dir, 'user'), SSH_ASKPASS_REQUIRE: 'force', ANSWER: passphrase };
    expect(await run([], env)).toMatchObject({ code: 0, questions: 0 });
    expect(read('questions')).toBe('asked\n');
    await expectLogins([1, 0, 0]);
  });

  test('an agent asks a slow user for one confirmation', async () => {
    const SSH_AUTH_SOCK = join(dir, 'agent');
    const openSsh = dirname(realpathSync(findProgram('ssh')));
    const env = { ...process.env, SSH_AUTH_SOCK, SSH_ASKPASS: join(dir, 'user'), SSH_ASKPASS_REQUIRE: 'force' };
    const agent = spawn(join(openSsh, 'ssh-agent'), ['-D', '-a', SSH_AUTH_SOCK], { env, stdio: 'ignore' });
    onTestFinished(() => void agent.kill());
    await expect.poll(() => existsSync(SSH_AUTH_SOCK)).toBe(true);
    execFileSync(join(openSsh, 'ssh-add'), ['-qc', join(dir, 'plain')], { env });
    expect(await run([], { SSH_AUTH_SOCK })).toMatchObject({ code: 0, questions: 0 });
    expect(read('questions')).toBe('asked\n');
    await expectLogins([1, 0, 0]);
  });

  test('a jump host is also logged in to once', async () => {
    configure('Host n1\nProxyJump tester@n3');
    expect(await run([passphrase, passphrase])).toMatchObject({ code: 0, questions: 2 });
    await expectLogins([1, 0, 1]);
  });

  test('a dead first host is passed over with one question', async () => {
    configure('Host n1\nProxyCommand sh -c "cat >/dev/null; :"');
    expect(await run([passphrase])).toEqual({
      code: 0,
      questions: 1,
      screen: expect.stringContaining('does not answer'),
    });
    expect(count(/Accepted publickey/g).sort()).toEqual([0, 0, 1]);
  });

  test('Ctrl-C at a question ends the command, and the terminal echoes again', async () => {
    expect(await run(['\x03'])).toMatchObject({ code: 130, questions: 1 });
  });
});
