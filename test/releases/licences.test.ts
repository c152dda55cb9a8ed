import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { collectLicences } from '../../scripts/package/licences.ts';
import { writeFiles } from '../../scripts/package/tree.ts';

test.each([{}, { LICENSE: '\n' }, { NOTICE: 'by somebody' }])('a package with only %j cannot be bundled', (files) => {
  const dir = mkdtempSync(join(tmpdir(), 'licences-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const folder = join(dir, 'node_modules/@a/b');
  writeFiles(folder, { 'package.json': '{"name":"@a/b","license":"MIT"}', ...files });
  expect(() => collectLicences([`${folder}/index.js`])).toThrow('Put it into packaging/licences/a-b.txt');
});

test.each([
  ['abstract-logging', /James Sumners.*Permission is hereby granted/s],
  ['@bufbuild/protobuf', /Buf Technologies.*Apache License.*Copyright 2008 Google/s],
])('%s gets the text that its package lacks', (name, text) => {
  expect(collectLicences([`node_modules/${name}/index.js`])).toMatch(text);
});
