import { expect, test } from 'vitest';
import { problemLine } from './warnings.ts';

test('a line names a command once, so that one at its end can be pasted', () => {
  const remedy = [{ on: 'n1', run: 'ufw allow 80/tcp' }];
  const format = (text: string) => problemLine({ level: 'warning', text, remedy });
  expect(format('n1 is closed. Run: ufw allow 80/tcp')).toBe('n1 is closed. Run: ufw allow 80/tcp');
  expect(format('n1 is closed')).toBe('n1 is closed; see "n1# ufw allow 80/tcp"');
});
