import { defineConfig } from 'vitest/config';
import { missingForContainers } from '../support/ability.ts';
import { useDeclaredPath } from '../support/declared-path.ts';

const lacking = missingForContainers();
if (lacking !== undefined) throw new Error(`test:apps runs containers, which needs ${lacking}`);
useDeclaredPath();

const conditions = ['source', 'import', 'node', 'default'];
const hangMs = 3_600_000;

export default defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions } },
  test: {
    include: ['test/apps/*.test.ts'],
    globalSetup: 'test/apps/images.ts',
    env: { DB_PASSWORD: "it's a \\ test" },
    // Steps mostly wait, so two clusters fit on two cores.
    maxWorkers: 2,
    cache: false,
    testTimeout: hangMs,
    hookTimeout: hangMs,
    expect: { poll: { timeout: 300_000, interval: 500 } },
    reporters: ['verbose'],
  },
});
