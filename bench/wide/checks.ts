/** The rows of the leader's checks of data, routes and ports, and of writes that wait. */
import { atOnceFlags } from './contents.ts';
import type { Fixture, Row } from './row.ts';

const docker = true;
const isDetached = true;

const deploySites = 'stack deploy -c sites.yaml sites';
const deployRefused = 'stack deploy -c refused.yaml sites';

/** A row that passes leaves its change in `sites.yaml`, which saves the deploy of the way back. */
const sites: Fixture = {
  setUp: `cp first-sites.yaml sites.yaml; $CLIENT ${deploySites}`,
  tearDown: 'tscluster stack rm --volumes sites',
};

/** The rows of a deploy that passes after this script of `sed` has changed the file. */
function deployAfter(note: string, edit: string): Row {
  return { line: deploySites, note, docker, isDetached, before: `sed -i -E "${edit}" sites.yaml` };
}

function refuseDeployAfter(note: string, edit: string, failure: string): Row {
  return { line: deployRefused, note, failure, before: `sed -E "${edit}" sites.yaml >refused.yaml` };
}

const dataFolder = '/var/lib/postgresql/data';
const coverData = `service update --mount-add src=other,dst=${dataFolder}`;
const keptVolume = `$(tscluster service inspect -f '{{(index .TsCluster.KeptVolumes 0).Name}}' sites_db0)`;
const create = `service create ${atOnceFlags} --name new`;
const removeNew = 'tscluster service rm new';

const data: readonly Row[] = [
  deployAfter('other volumes, the old ones empty', 's/disk[0-9]+-/disk$RANDOM-/'),
  {
    ...refuseDeployAfter('refused for data', `\\|- ${dataFolder}|d; s|:/spare|:${dataFolder}|`, 'leave-volume'),
    docker,
  },
  { line: 'service update --mount-add src=new$RANDOM,dst=/data sites_site0', note: 'the old one empty', docker },
  { line: `${coverData} sites_db0`, note: 'refused for data', docker, failure: 'leave-volume' },
  {
    line: `${coverData} --leave-volume $(<kept) sites_db0`,
    docker: `${coverData} --label-add tscluster.leave-volume=$(<kept) sites_db0`,
    before: `echo ${keptVolume} >kept`,
    after: 'tscluster service rollback sites_db0',
  },
];

/** These ask nodes about their paths, which `dev` answers without a look at the machine. */
const binds: readonly Row[] = [
  { line: `${create} --mount type=bind,src=/srv/new,dst=/data registry.test/new`, docker, after: removeNew },
  {
    line: `${create} --constraint node.role==manager --mount type=bind,src=/var/run/docker.sock,dst=/api registry.test/new`,
    docker,
    after: removeNew,
  },
];

const openPath = 'site0.localhost/open:80';
const routes: readonly Row[] = [
  deployAfter('other routes', 's|/path[0-9]+|/path$RANDOM|'),
  deployAfter('other ports of routes', 's|:80[0-9]*,|:80$((RANDOM % 100)),|g'),
  { ...refuseDeployAfter('refused for open paths', 's|,allow=[0-9./]+||', 'would be open below'), docker },
  {
    ...refuseDeployAfter('refused for a rename', 's/^  site([0-9]+):/  renamed\\1:/', 'would be down'),
    line: 'stack deploy --prune -c refused.yaml sites',
  },
  {
    line: `${create} --route ${openPath} registry.test/new`,
    note: 'refused',
    docker: `${create} --label tscluster.routes=${openPath} registry.test/new`,
    failure: 'would be open below',
  },
  { line: 'secret update sites_users users', note: "a route's users", before: 'echo user$RANDOM:password >>users' },
  { line: 'config update sites_page page', note: 'an error page', before: 'echo $RANDOM >>page' },
];

const breakMigration = `sed -E 's/:release[0-9]+/:broken/; s/"true"/"false"/' sites.yaml >broken.yaml`;
const deployBroken = 'stack deploy -c broken.yaml sites';
const failure = 'comes first, but has failed';
const rollBack = 'tscluster stack rollback sites';

const waitingWrites: readonly Row[] = [
  deployAfter('writes wait for a migration', 's/:release[0-9]+/:release$RANDOM/'),
  { line: deployBroken, note: 'the migration fails', failure, before: breakMigration, after: rollBack },
  { line: 'stack deploy --rollback-on-failure -c broken.yaml sites', failure, before: breakMigration },
];

export const checks: readonly Row[] = [
  ...[...data, ...routes, ...waitingWrites].map((row) => ({ ...row, fixture: sites })),
  ...binds,
];
