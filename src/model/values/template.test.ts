import { describe, expect, test } from 'vitest';
import { serviceRules, taskRules } from '../rules/service.ts';
import { checkTemplate, checkTemplateSizes, expandTemplate, type TemplateContext } from './template.ts';
import { TemplateBudget, templateCharsMax } from './template-budget.ts';

const context: TemplateContext = {
  Service: { ID: 'sid', Name: 'web', Labels: { 'a.b': 'dotted', plain: 'x' } },
  Node: { ID: 'nid', Hostname: 'host', Platform: { Architecture: 'x86_64', OS: 'linux' } },
  Task: { ID: 'tid', Name: 'web.1.tid', Slot: '1' },
};
const expand = (text: string) => expandTemplate(text, context, 'env');

describe('templates', () => {
  test.each([
    ['plain', 'plain'],
    ['{{.Service.Name}}-{{ .Task.Slot }}', 'web-1'],
    ['{{- .Node.Hostname -}}', 'host'],
    ['{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}', 'linux/x86_64'],
    ['{{index .Service.Labels "a.b"}}', 'dotted'],
    ['{{index .Service.Labels "none"}}', ''],
    ['{{.Service.Labels.plain}}', 'x'],
    ['{{"{{"}}', '{{'],
    ['{{`}}`}}', '}}'],
    ['Q={{"{{"}}index .env 0}}', 'Q={{index .env 0}}'],
    ['{{`{{ .Extension }}`}}', '{{ .Extension }}'],
    ['a {{- "b" -}} c', 'abc'],
    ['{{"a\\"b\\n"}}', 'a"b\n'],
    ['{{if eq .Task.Slot "1"}}first{{else if eq .Task.Slot "2"}}second{{else}}later{{end}}', 'first'],
    ['{{if and (ne .Task.Slot "1") .Service.Name}}a{{else}}b{{end}}', 'b'],
    ['{{if not (or .Service.Labels.none "")}}empty{{end}}', 'empty'],
    ['{{printf "%s-%03s" .Service.Name .Task.Slot | printf "<%s>"}}', '<web-001>'],
    ['{{printf "%02d" .Task.Slot}}', '01'],
    ['{{slice .Node.Hostname 0 2}}{{/* it"s }} */}}', 'ho'],
    ['{{if lt .Task.Slot 10}}early{{end}}', 'early'],
    ['{{join "-" .Service.Name .Node.Hostname "x"}}', 'web-host-x'],
  ])('%j becomes %j', (text, expected) => {
    expect(expand(text)).toBe(expected);
  });

  test.each([
    ['{{.Service.Nope}}', "can't evaluate field Nope"],
    ['{{.Service.constructor}}', "can't evaluate field constructor"],
    ['{{printf "%b" 1}}', '%b is not supported'],
    ['{{if $a := .Task.Slot}}x{{end}}', 'unsupported template syntax (assign)'],
    ['{{.Service}}', 'is not a text'],
    ['{{range .Service.Labels}}x{{end}}', 'unsupported template action "range"'],
    ['{{if eq .Task.Slot 1}}x{{end}}', 'incompatible types for comparison: "1" and 1'],
    [`{{if true}}${'{{else if true}}'.repeat(20_000)}{{end}}`, 'nested too deeply'],
    ['{{upper .Service.Name}}', 'unsupported template function "upper"'],
    ['{{env "A"}}', 'unsupported template function "env"'],
    ['{{.Service.Name | .Service.Name}}', 'non executable command'],
    ['{{.Service.Name', 'unclosed action'],
    [`{{${'""'.repeat(50)}`, 'unclosed action'],
  ])('%j is refused', (text, reason) => {
    expect(() => expand(text)).toThrow('expanding env failed: ');
    expect(() => expand(text)).toThrow(reason);
  });

  test('are refused where only a name would make them fail, but not for the length of a name', () => {
    expect(() => checkTemplate('{{printf "%d" .Node.Hostname}}', 'env')).toThrow('is not a number');
    checkTemplate('{{slice .Task.ID 0 8}}', 'env');
  });

  test('are checked in every branch, because only the node knows which one a task takes', () => {
    checkTemplate('{{if eq .Task.Slot "1"}}a{{else}}{{.Node.Hostname}}{{end}}', 'env');
    for (const text of ['{{if .Task.Slot}}{{.Nope}}{{end}}', '{{if .Task.Slot}}{{else}}{{.Nope}}{{end}}'])
      expect(() => checkTemplate(text, 'env')).toThrow("can't evaluate field Nope");
  });
});

describe('the bound of templates', () => {
  const doubled = (steps: number, seed = '"a"') => `{{${seed}${'|printf "%q"'.repeat(steps)}}}`;
  const tooLarge = 'templates expand to more than';
  const makeSpec = (container: object, Labels = {}) => ({
    Name: 'web',
    Labels,
    Mode: {},
    TaskTemplate: { ContainerSpec: { Image: 'app', ...container } },
  });

  test.each([
    ['a pipeline that doubles', doubled(60)],
    ['one whose result is dropped', doubled(60).replace('}}', '|len}}')],
    ['a long separator', `{{join "${'a'.repeat(200_000)}"${' 1'.repeat(5_000)}}}`],
    ['many widths', `{{printf "${'%999s'.repeat(100_000)}"}}`],
    ['many precisions', `{{printf "${'%.999d'.repeat(100_000)}"}}`],
    ['many small actions', doubled(14).repeat(1_000)],
  ])('refuses %s', (_, text) => {
    expect(() => expand(text)).toThrow(tooLarge);
    expect(() => checkTemplate(text, 'config', true)).toThrow(tooLarge);
  });

  test('holds for a spec as a whole, with its labels, and for all specs of a stack', () => {
    const variable = `A=${doubled(15)}`;
    serviceRules.check(makeSpec({ Env: [variable] }));
    const many = makeSpec({ Env: Array(100).fill(variable) });
    expect(() => serviceRules.check(many)).toThrow(tooLarge);
    expect(() => taskRules.check(many.TaskTemplate)).toThrow(tooLarge);
    expect(() => checkTemplateSizes(Array(100).fill(makeSpec({ Env: [variable] })))).toThrow(tooLarge);
    const labels = { a: 'a'.repeat(100_000) };
    for (const container of [{ Env: [`A={{print${' .'.repeat(10_000)}}}`] }, { Hostname: '{{.Service.Labels.a}}' }])
      expect(() => serviceRules.check(makeSpec(container, labels))).toThrow(tooLarge);
  });

  test('lets large ordinary specs and files through', () => {
    const Env = Array(2_000).fill('A={{printf "%s-%s" (index .Service.Labels "b") .Task.Slot}}');
    const Hostname = '{{index .Service.Labels "b"}}';
    serviceRules.check(makeSpec({ Env, Hostname }, { a: 'a'.repeat(100_000), b: 'b' }));
    const secret = () => 's'.repeat(500_000);
    const text = `${'x'.repeat(1_000_000)}${'{{secret "a" | printf "%s"}}'.repeat(20)}`;
    const budget = new TemplateBudget(templateCharsMax.files);
    expect(expandTemplate(text, { ...context, functions: { secret } }, 'config', budget).length).toBe(11_000_000);
  });
});
