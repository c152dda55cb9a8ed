/** Writes `dist/bundle`: the program as the packages carry it, which tests and the demo run. */
import { installedPath } from '../../src/lib/installation.ts';
import { bundles } from './bundle.ts';
import { programFiles, writeFiles } from './tree.ts';

writeFiles(installedPath('dist/bundle'), {
  ...programFiles(await bundles()),
  'bin/tscluster': "#!/usr/bin/env -S node --disable-warning=ExperimentalWarning --\nrequire('../dist/cli/main.js');\n",
});
