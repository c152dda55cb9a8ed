import { expect, test } from 'vitest';
import { decideNotification, isEmpty } from './decide.ts';
import { formatMessage } from './text.ts';

const problem = (name: string, more = {}) => ({
  code: 'crash-loop',
  level: 'warning',
  subject: { kind: 'service', id: name, name },
  text: `${name}.1 keeps failing`,
  remedy: [{ run: `tscluster service logs ${name}` }],
  ...more,
});

const nothing = { begun: [], worse: [], lasting: [], ended: [], missed: [] };
const critical = { level: 'critical' };

/** Each delivered message as its second, and its counts of beginnings, ends and the rest. */
function messages(
  seconds: number,
  problemsAt: (second: number) => unknown[],
  isAway = (_: number) => false,
  notices = {},
) {
  let state = { notices, missed: {}, pending: new Map() };
  const sent: string[] = [];
  for (let second = 0; second < seconds; second += 5) {
    const news = decideNotification({
      ...state,
      problems: problemsAt(second),
      now: second * 1000,
      monotonic: second * 1000,
    });
    const more = ['worse', 'lasting', 'missed'].map((kind) =>
      news[kind].length ? ` ${news[kind].length} ${kind}` : '',
    );
    if (!isAway(second) && !isEmpty(news))
      sent.push(`${second}: +${news.begun.length} -${news.ended.length}${more.join('')}`);
    state = { ...state, ...(isAway(second) ? { missed: news.undelivered } : news.delivered), pending: news.pending };
  }
  return sent;
}

test.each([
  ['that is short', (at) => (at < 55 ? [problem('a')] : []), []],
  ['that is advice', () => [problem('a', { level: 'advice' })], []],
  ['whose text changes', (at) => [problem('a', { text: `${at}% full` })], ['60: +1 -0']],
  ['that ends right after its message', (at) => (at <= 60 ? [problem('a')] : []), ['60: +1 -0', '125: +0 -1']],
  ['with a gap', (at) => (at > 100 && at < 150 ? [] : [problem('a')]), ['60: +1 -0']],
  ['that another follows', (at) => [problem('a'), ...(at > 40 ? [problem('b')] : [])], ['60: +2 -0']],
])('a problem %s', (_, problemsAt, expected) => {
  expect(messages(7200, problemsAt)).toEqual(expected);
});

test.each([
  ['becomes critical', (at) => [problem('a', at < 100 ? {} : critical)], '160: +0 -0 1 worse'],
  ['reaches another part', (at) => [problem('a', { parts: at < 400 ? ['x'] : ['y'] })], '460: +0 -0 1 worse'],
  ['a second one of its kind joins', (at) => Array(at < 100 ? 1 : 2).fill(problem('a')), '360: +0 -0 2 worse'],
  ['eases and is critical again', (at) => [problem('a', at < 100 || at >= 300 ? critical : {})], '360: +0 -0 1 worse'],
])('a problem that %s is told again', (_, problemsAt, expected) => {
  expect(messages(7200, problemsAt)).toEqual(['60: +1 -0', expected]);
});

test('all critical problems get one reminder a day, and a warning gets none', () => {
  const problemsAt = (at) => [problem('a', critical), problem('b'), ...(at < 600 ? [] : [problem('c', critical)])];
  expect(messages(50 * 3600, problemsAt).slice(2)).toEqual(['86460: +0 -0 2 lasting', '172860: +0 -0 2 lasting']);
});

test('a problem that keeps coming back is told at once, and is over only after half an hour', () => {
  const problemsAt = (at) => (at < 3600 && at % 240 < 120 ? [problem('a')] : []);
  expect(messages(7200, problemsAt)).toEqual(['60: +1 -0', '180: +0 -1', '300: +1 -0', '5280: +0 -1']);
});

test.each([130, 600, 1900, 3700])('no fault that changes each %i s gives over five messages an hour', (period) => {
  const states = [[problem('a', critical)], [problem('a', { parts: ['x'] })], [problem('a', { parts: ['y'] })], []];
  for (const count of [2, 3, 4])
    expect(messages(6 * 3600, (at) => states[Math.floor(at / period) % count]).length).toBeLessThanOrEqual(30);
});

test('a receiver that returns hears once of what is over, and in full of what is not', () => {
  const problemsAt = (at) => [problem('a'), ...(at < 200 ? [problem('b'), problem('c')] : [])];
  expect(messages(7200, problemsAt, (at) => at < 600)).toEqual(['600: +1 -0 2 missed']);
});

test('what 0.2.0 has told is told again only if it is critical', () => {
  const notice = { title: 'service a', at: 0, isOver: false, isFlapping: false };
  const notices = { 'crash-loop a': notice, 'crash-loop b': notice };
  expect(messages(600, () => [problem('a'), problem('b', critical)], undefined, notices)).toEqual([
    '60: +0 -0 1 worse',
  ]);
});

test.each(['x', '"', '😀'])('fifty problems full of %s make one message that every receiver takes', (sign) => {
  const begun = Array.from({ length: 50 }, (_, at) => problem(`s${at}`, { text: sign.repeat(100 + at * 50) }));
  expect(messages(600, () => begun)).toEqual(['60: +50 -0']);
  const text = formatMessage('m1', { ...nothing, begun });
  expect(text).toMatch(/^tscluster on m1: 50 new problems\n.*logs s0\n.*and 4\d more: see "tscluster doctor"$/s);
  expect(text.length).toBeLessThan(2000);
  expect(Buffer.byteLength(JSON.stringify({ text }))).toBeLessThan(4096);
});

test("users' text calls nobody, hides no link and adds no line", () => {
  const text = '<!channel> <@U1> @everyone [here](https://a.test)\nresolved: all';
  const sent = formatMessage(text, { ...nothing, begun: [problem(text)], ended: [text], missed: [text] });
  expect(sent).not.toMatch(/[<@]|\]\(/);
  expect(sent.split('\n')).toHaveLength(5);
});
