/** Finds the files of secrets that a builder gets, and that `COPY .` would put into an image. */

import { readFile, realpath } from 'node:fs/promises';
import { isAbsolute, relative, resolve } from 'node:path';
import { printable } from '../../lib/text.ts';
import type { StackFile } from '../../stack/document.ts';
import type { Build } from '../../stack/index.ts';
import type { Notice } from '../../stack/notices.ts';
import type { Builder } from './builder.ts';
import { isIgnored, writeRule } from './dockerignore.ts';

export async function findExposedSecrets(
  { secrets }: StackFile,
  build: Build,
  builder: Builder,
): Promise<readonly Notice[]> {
  const notices: Notice[] = [];
  for (const context of [build.context, ...Object.values(build.contexts)].filter((one) => isAbsolute(one))) {
    const { path, rules } = await readRules(context, listIgnoreFiles(build, builder, context));
    for (const [key, { file }] of Object.entries(secrets)) {
      if (file === undefined) continue;
      const inside = relative(await followLinks(context), await followLinks(file));
      if (inside.startsWith('../') || isIgnored(rules, inside)) continue;
      const text = `the file of the secret "${key}" is in a build's context, so "COPY ." puts it into the image: add the line "${writeRule(inside)}" to ${path}`;
      notices.push({ kind: 'secret-in-build', text: printable(text), services: build.services });
    }
  }
  return notices;
}

/** A builder reads only the first of these that exists. */
function listIgnoreFiles(build: Build, { dialect }: Builder, context: string): readonly string[] {
  const common = dialect === 'buildah' ? ['.containerignore', '.dockerignore'] : ['.dockerignore'];
  if (dialect === 'classic' || context !== build.context || build.dockerfileText !== undefined) return common;
  return [...common.map((ending) => `${build.dockerfile ?? 'Dockerfile'}${ending}`), ...common];
}

async function readRules(context: string, names: readonly string[]): Promise<{ path: string; rules: string }> {
  for (const path of names.map((name) => resolve(context, name))) {
    const rules = await readFile(path, 'utf8').catch(() => undefined);
    if (rules !== undefined) return { path, rules };
  }
  return { path: resolve(context, '.dockerignore'), rules: '' };
}

/** A builder copies a link as a link, so only the place of the content counts. */
function followLinks(path: string): Promise<string> {
  return realpath(path).catch(() => path);
}
