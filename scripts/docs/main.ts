/**
 * `npm run docs`: writes the generated pages. `test/repository/docs.test.ts` fails while they are outdated.
 */
import { writeFile } from 'node:fs/promises';
import { referencePages } from './reference.ts';

for (const [path, text] of Object.entries(await referencePages()))
  await writeFile(new URL(`../../${path}`, import.meta.url), text);
