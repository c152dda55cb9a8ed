/** The CI workflow of docs/staging.md, with the laptop as its runner. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { commandsOf } from '../support/markdown.ts';
import { blocksIn, type Guide } from './guide.ts';
import type { Result } from './hosts.ts';
import type { Laptop } from './laptop.ts';
import type { Product } from './product.ts';

/** Names the image of each service that has `build` as the page names that of `web`. */
function nameImages(product: Product): void {
  const { image } = parse(blocksIn('docs/staging.md', 'Build once, then promote')[0].text).services.web;
  for (const [name, service] of Object.entries(product.compose.services))
    if (service['build'] !== undefined) service['image'] = image.replace('web', name);
  product.save();
}

/** Creates the limited access and stores the secrets. Gives the function that pushes a commit. */
export async function setUpWorkflow(guide: Guide, laptop: Laptop, product: Product): Promise<() => Promise<Result>> {
  nameImages(product);
  const read = (name: string) => readFileSync(join(laptop.dir, name), 'utf8').trim();
  await guide.follow(blocksIn('docs/remote-access.md', 'With a certificate').slice(0, 1));
  const [access, workflow] = blocksIn('docs/staging.md', 'A CI workflow');
  const printed = [];
  for (const { line } of commandsOf(access)) printed.push(await laptop.ok(line));
  const secrets = {
    CLUSTER_ACCESS: printed[2].replaceAll('\n', ' \r\n'), // as a paste may leave it
    API_KEY: read('api_key.txt'),
    DB_PASSWORD: read('db_password.txt'),
    STAGING_API_KEY: read('staging/api_key.txt'),
    STAGING_DB_PASSWORD: read('staging/db_password.txt'),
    STAGING_LOGIN: read('staging/login.txt'),
  };
  return () => push(laptop, workflow.text, secrets);
}

/** Commits the project, and runs the workflow's scripts in a new clone until one fails, as GitHub does. */
async function push(laptop: Laptop, workflow: string, secrets: Record<string, string>): Promise<Result> {
  await laptop.ok('git init && git add Dockerfile app .env *.yaml .gitignore .dockerignore');
  await laptop.ok(
    'git -c user.name=test -c user.email= commit --allow-empty -m release && rm -rf runner && git clone . runner',
  );
  // This laptop has the client already. test/releases/npm.test.ts installs its package.
  const steps = parse(workflow).jobs.deploy.steps.filter(({ run }) => run && !run.startsWith('npm install'));
  const scripts = steps.map(({ run, env = {} }) => {
    const variables = Object.entries(env).map(([name, text]) => `${name}='${secrets[/secrets\.(\w+)/.exec(text)[1]]}'`);
    return `(${[...variables, run].join('\n')})`;
  });
  return laptop.run(['set -e; cd runner; unset TSCLUSTER_HOST; RUNNER_TEMP=$HOME', ...scripts].join('\n'));
}
