import { expect, test } from 'vitest';
import { parseVariables, withVariables } from './settings.ts';
import { unusedSettings } from './unused-settings.ts';

const warnings = (text: string, env = {}) => unusedSettings({ path: 'f', text, variables: parseVariables(text) }, env);

test.each([
  [' A = a b \r\nB=\rC=c', { A: 'a b', B: '', C: 'c' }],
  ['\ufeffA=a', { A: 'a' }],
  ['# A=a\n ; B=b \\\nC=c', { C: 'c' }],
  ['A="a\nb"\nB=\'c\\\n$d\'', { A: 'a\nb', B: 'c\\\n$d' }],
  ['A=a,\\\n  b\nB="a,\\\nb"', { A: 'a,  b', B: 'a,b' }],
  ['A=\\a\\\\\\ \nB="\\a\\\\\\"\\$"', { A: 'a\\ ', B: '\\a\\"$' }],
  ['A="a" \'b\' c"d"\nB=a=b # rack', { A: 'abc"d"', B: 'a=b # rack' }],
  ['export A=a\n1B=b\nC\nD="d\nE=e', { D: 'd\nE=e' }],
])('%j is read as systemd reads it', (text, variables) => {
  expect(parseVariables(text)).toEqual(variables);
});

test.each([
  ['export TSCLUSTER_HOSTNAME=h1', 'this line has no effect: write TSCLUSTER_HOSTNAME=value, without "export"'],
  ['--registry-mirror https://u:secret@m', 'this line has no effect: write TSCLUSTER_REGISTRY_MIRRORS=value'],
  ['TSCLUSTER_LABELS: a=b', 'this line has no effect: write TSCLUSTER_LABELS=value'],
  ['TSCLUSTER_REGISTRY_MIRROR=m', 'did you mean TSCLUSTER_REGISTRY_MIRRORS?'],
  ['TSCLUSTER_INSECURE_REGISTRY=r', 'did you mean TSCLUSTER_INSECURE_REGISTRIES?'],
  ['tscluster_label=a=b', 'did you mean TSCLUSTER_LABELS?'],
  ['TSCLUSTR_ALLOW=gpu', 'did you mean TSCLUSTER_ALLOW?'],
  ['DATA_DIR=/srv', 'did you mean TSCLUSTER_DATA_DIR?'],
  ['TSCLUSTER_DEBUG=1', 'TSCLUSTER_DEBUG has no effect: "tscluster daemon --help" lists the variables'],
  ['TSCLUSTER_ALLOW=gpu\nTSCLUSTER_ALLOW=pid', 'TSCLUSTER_ALLOW has no effect: line 3 sets it again'],
  ['TSCLUSTER_LABELS=a=M\ufffdller', 'TSCLUSTER_LABELS has no effect: save the file as UTF-8'],
  ['TSCLUSTER_LABELS="a=b" # rack', 'the comment is part of the value of TSCLUSTER_LABELS'],
  ['TSCLUSTER_LABELS="a=b\nTSCLUSTER_ALLOW=gpu', 'the next lines are part of the value of TSCLUSTER_LABELS'],
])('%j is named with its line', (text, warning) => {
  expect(warnings(`# settings\r\n${text}\n`)).toEqual([expect.stringContaining(warning)]);
  expect(warnings(`# settings\r\n${text}\n`)[0]).toMatch(/^f:2: /);
});

test('settings with an effect get no warning', () => {
  const text = 'TSCLUSTER_LABELS="a=b #1,\n c=d"\nhttps_proxy=p\nNODE_OPTIONS=x\nAWS_PROFILE=a\n';
  expect(warnings(text, { TSCLUSTER_HOST: 'unix:///s', TSCLUSTER_ALLOW: 'gpu' })).toEqual([]);
});

test('a file in UTF-16 is named once, and so is a variable that systemd has passed on', () => {
  expect(warnings(String(Buffer.from('\ufeffA=a\nB=b\n', 'utf16le')))).toEqual([expect.stringContaining('UTF-16')]);
  expect(warnings('TSCLUSTER_LABEL=a=b', { TSCLUSTER_LABEL: 'a=b', TSCLUSTER_RUNTIME: 'crun' })).toEqual([
    'f:1: TSCLUSTER_LABEL has no effect: did you mean TSCLUSTER_LABELS?',
    'the variable TSCLUSTER_RUNTIME has no effect: did you mean TSCLUSTER_RUNTIMES?',
  ]);
});

test('saving replaces all lines of a value, and adds nothing that would not be read', () => {
  expect(withVariables('# c\nA="a\nb"\nB=b', { A: '$"' })).toBe('# c\nB=b\nA="\\$\\""\n');
  for (const text of ['B="b\n', 'B=b\\\n', 'B\0=\0', '# M\ufffdller\n'])
    expect(() => withVariables(text, { A: 'a' })).toThrow('daemon.env');
});
