import { describe, expect, test } from 'vitest';
import { unescapeFormat } from './table.ts';
import { compileTemplate } from './template.ts';

const data = {
  Name: 'web',
  Count: 3,
  Labels: { b: '2', a: '1' },
  Ports: [80, 443],
  Empty: [],
  Spec: { Mode: { Replicated: { Replicas: 2 } } },
  Label: (key: unknown) => `label ${String(key)}`,
  Flag: false,
};

describe('templates', () => {
  test.each([
    ['{{.Name}}', 'web'],
    ['{{ .Name }}-{{.Count}}', 'web-3'],
    ['{{json .}}', undefined],
    ['{{json .Labels}}', '{"b":"2","a":"1"}'],
    ['{{.Labels}}', 'map[a:1 b:2]'],
    ['{{.Ports}}', '[80 443]'],
    ['{{.Spec.Mode.Replicated.Replicas}}', '2'],
    ['{{.Spec.Nothing.There}}', '<no value>'],
    ['{{range .Ports}}{{.}};{{end}}', '80;443;'],
    ['{{range $i, $p := .Ports}}{{$i}}={{$p}} {{end}}', '0=80 1=443 '],
    ['{{range $k, $v := .Labels}}{{$k}}{{$v}}{{$.Name}} {{end}}', 'a1web b2web '],
    ['{{range .Empty}}x{{else}}none{{end}}', 'none'],
    ['{{if .Flag}}yes{{else if eq .Count 3}}three{{else}}no{{end}}', 'three'],
    ['{{with .Spec.Mode}}{{.Replicated.Replicas}}{{end}}', '2'],
    ['{{index .Ports 1}} {{index .Labels "a"}}', '443 1'],
    ['{{join (split "a,b" ",") "-"}}', 'a-b'],
    ['{{upper .Name}} {{.Name | upper | lower}}', 'WEB web'],
    ['{{printf "%-5s|%d|%q" .Name .Count "x"}}', 'web  |3|"x"'],
    ['{{len .Ports}} {{len .Name}}', '2 3'],
    ['{{.Label "x y"}}', 'label x y'],
    ['a {{- "b" -}} c', 'abc'],
    ['{{/* nothing */}}x', 'x'],
    ['{{$x := .Count}}{{if gt $x 2}}many{{end}}', 'many'],
    ['{{if and .Name (not .Flag)}}both{{end}}', 'both'],
    ['{{"}}"}}', '}}'],
    ['{{and .Spec.Nothing "x"}}', '<no value>'],
  ])('%s', (template, expected) => {
    if (expected !== undefined) expect(compileTemplate(template).render(data)).toBe(expected);
    else expect(JSON.parse(compileTemplate(template).render(data))).toMatchObject({ Name: 'web' });
  });

  // Docker's client 28 gives these results.
  test.each([
    ['{{printf "%.2s|%05s|%-05s|%5.2s|%.s" .Name "a" "a" "éèa" "abc"}}', 'we|0000a|a    |   éè|'],
    ['{{printf "%03d|%03d|%-4d|%.3d|%06.3d|%.0d|%04v" 7 -7 7 7 -7 0 -1}}', '007|-07|7   |007|  -007||-001'],
    ['{{printf "%.1f|%.1f|%.0f|%f|%07.2f" 1.25 1.15 2.5 1.5 -1.5}}', '1.2|1.1|2|1.500000|-001.50'],
    ['{{printf "%x|%X|%04x|%x|%.1x|%x" 255 255 10 "aé" "ab" -255}}', 'ff|FF|000a|61c3a9|61|-ff'],
    ['{{printf "%5t|%v|%%|%.1q" true .Ports "abc"}}', ' true|[80 443]|%|"a"'],
    ['[{{index .Labels "absent"}}{{index .Spec.Labels "absent"}}]', '[]'],
    ['[{{range index .Spec.Ports "80/tcp"}}x{{end}}{{join .Spec.Args ","}}{{upper .Spec.User}}]', '[]'],
    ['{{$n := 0}}{{range .Ports}}{{$n = .}}{{end}}{{$n}}', '443'],
    ['{{$n := 0}}{{range .Ports}}{{$n := .}}{{end}}{{$n}}', '0'],
    ['{{print 1 2 "a" 3 true}}', '1 2a3 true'],
    ['{{/* it"s }} */}}x {{- /* b */ -}} y', 'xy'],
    ['{{slice .Name 1}} {{slice .Name 0 2}} {{slice .Ports 1 2}}', 'eb we [443]'],
    ['{{range .Ports}}{{if eq . 80}}{{continue}}{{end}}{{.}}{{end}} {{range .Ports}}{{.}}{{break}}{{end}}', '443 80'],
    ['{{if $p := .Name}}{{$p}}{{end}}{{with $p := .Name}}{{$p}}{{.}}{{end}}', 'webwebweb'],
    ['{{if $q := ""}}{{else}}[{{$q}}]{{end}}', '[]'],
    ['{{len "é"}} {{index "é" 0}}', '2 195'],
    [String.raw`{{"\x41\101\u00e9\\"}}`, 'AAé\\'],
    ['{{title "a-b c_d éa"}}', 'A-B C_d Éa'],
    [String.raw`{{range .Ports}}{{printf "%d\n" .}}{{end}}\t`, '80\n443\n\t'],
  ])('%s gives what Docker gives', (template, expected) => {
    expect(compileTemplate(unescapeFormat(template)).render(data)).toBe(expected);
  });

  test('a heading outlasts a function that wants a number or a longer text', () => {
    const template = compileTemplate('{{printf "%3d" .Count}} {{slice .Name 0 8}}');
    expect(template.renderHeader({ Count: 'COUNT', Name: 'NAME' })).toBe('COUNT NAME');
  });

  test.each([
    ['{{printf "%b" 1}}', '%b is not supported'],
    ['{{printf "%+d" 1}}', '%+d is not supported'],
    ['{{printf "100%"}}', '% is not supported'],
    ['{{printf "%s %s" 1}}', '%s has no value'],
    ['{{printf "%s" 1 2}}', 'takes 1 of its 2 values'],
    ['{{printf "%d" .Name}}', '"web" is not a number'],
    ['{{printf "%5s" .Ports}}', 'cannot print a list'],
    ['{{printf "%1000s" 1}}', 'is wider than 999'],
    ['{{lt .Name 3}}', '"web" is not a number'],
    ['{{upper "a" "b"}}', 'want 1 got 2'],
    ['{{len 3}}', 'is not a list or a text'],
    ['{{slice .Name 9}}', 'index out of range'],
    ['{{010}}', 'octal'],
    [String.raw`{{"\xff"}}`, 'unsupported escape'],
    ['{{/* a */ .Name}}', 'comment ends before closing delimiter'],
    ['{{break}}', 'outside {{range}}'],
    ['{{$n = 1}}', 'undefined variable'],
    ['{{.Nope}}', "can't evaluate field Nope"],
    ['{{nope .Name}}', 'function "nope" not defined'],
    ['{{.Name', 'unclosed action'],
    ['{{if .Name}}x', '{{end}} is missing'],
    ['{{end}}', 'unexpected {{end}}'],
    ['{{.Name !}}', 'unexpected "!"'],
    ['{{"abc}}', 'unterminated quoted string'],
    ['{{index .Ports 7}}', 'index out of range'],
    ['{{pad .Name 99999999 0}}', 'invalid width'],
    [`${'{{if .Name}}'.repeat(200)}`, 'nested too deeply'],
  ])('%s is refused', (template, message) => {
    expect(() => compileTemplate(template).render(data)).toThrow(message);
  });
});
