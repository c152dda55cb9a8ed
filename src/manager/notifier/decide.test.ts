import { expect, test } from 'vitest';
import { decideNews } from './decide.ts';
import { newsText } from './text.ts';

const problem = (name: string, more = {}) => ({
  code: 'crash-loop',
  level: 'warning',
  subject: { kind: 'service', id: name, name },
  text: `${name}.1 keeps failing`,
  remedy: [{ run: `tscluster service logs ${name}` }],
  ...more,
});

/** Each message as its second, and its counts of beginnings and ends. */
function messages(seconds: number, problemsAt: (second: number) => unknown[]) {
  let state = { notices: {}, untold: new Map() };
  const sent: string[] = [];
  for (let second = 0; second < seconds; second += 5) {
    const news = decideNews({ ...state, problems: problemsAt(second), now: second * 1000, monotonic: second * 1000 });
    if (news.begun.length + news.ended.length > 0) sent.push(`${second}: +${news.begun.length} -${news.ended.length}`);
    state = news;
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

test('a problem that keeps coming back makes at most one message in 15 minutes', () => {
  const [, ...times] = messages(4 * 3600, (at) => (at % 240 < 120 ? [problem('a')] : [])).map(Number.parseFloat);
  expect(times.length).toBeGreaterThan(10);
  expect(Math.min(...times.slice(1).map((second, at) => second - times[at]))).toBeGreaterThanOrEqual(900);
});

test.each(['x', '"', '😀'])('fifty problems full of %s make one message that every receiver takes', (sign) => {
  const begun = Array.from({ length: 50 }, (_, at) => problem(`s${at}`, { text: sign.repeat(100 + at * 50) }));
  expect(messages(600, () => begun)).toEqual(['60: +50 -0']);
  const text = newsText('m1', { begun, ended: [] });
  expect(text).toMatch(/^tscluster on m1: 50 new problems\n.*logs s0\n.*and 4\d more: see "tscluster doctor"$/s);
  expect(text.length).toBeLessThan(2000);
  expect(Buffer.byteLength(JSON.stringify({ text }))).toBeLessThan(4096);
});

test("users' text calls nobody, hides no link and adds no line", () => {
  const text = '<!channel> <@U1> @everyone [here](https://a.test)\nover: all';
  const sent = newsText(text, { begun: [problem(text)], ended: [text] });
  expect(sent).not.toMatch(/[<@]|\]\(/);
  expect(sent.split('\n')).toHaveLength(4);
});
