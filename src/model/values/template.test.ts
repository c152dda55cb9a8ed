import { describe, expect, test } from 'vitest';
import { checkTemplate, expandTemplate, type TemplateContext } from './template.ts';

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
    ['{{printf "%s-%03s" .Service.Name .Task.Slot | printf "<%s>"}}', '<web-  1>'],
    ['{{join "-" .Service.Name .Node.Hostname "x"}}', 'web-host-x'],
  ])('%j becomes %j', (text, expected) => {
    expect(expand(text)).toBe(expected);
  });

  test.each([
    ['{{.Service.Nope}}', "can't evaluate field Nope"],
    ['{{.Service.constructor}}', "can't evaluate field constructor"],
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

  test('are checked in every branch, because only the node knows which one a task takes', () => {
    checkTemplate('{{if eq .Task.Slot "1"}}a{{else}}{{.Node.Hostname}}{{end}}', 'env');
    for (const text of ['{{if .Task.Slot}}{{.Nope}}{{end}}', '{{if .Task.Slot}}{{else}}{{.Nope}}{{end}}'])
      expect(() => checkTemplate(text, 'env')).toThrow("can't evaluate field Nope");
  });
});
