/** The demo's last words for people: what it showed, what it left out and why, and what to run. */

const shownEverywhere = [
  'Four hosts formed a cluster, and each answered on a published port.',
  'A host lost its network, and another one took over its replica.',
  "The leader's daemon was killed, and another manager accepted the next change.",
  'A stack file was deployed with a secret and a config, and a failed task was replaced.',
];

const shownWithContainers = [
  'Containers found each other by name, and kept running while their daemon was restarted.',
  'A folder became a site with HTTPS, without a registry, and came back after a power cut.',
];

const leftOutEverywhere = 'Rolling updates, volumes and backups, to keep the demo short: see docs/first-week.md.';

function listLeftOut(missing: string | undefined): readonly string[] {
  if (missing === undefined)
    return [
      "Real machines and Let's Encrypt: the hosts were network namespaces, and had no public name.",
      leftOutEverywhere,
    ];
  return [
    'Real containers, an image built from a folder, HTTPS, and a power cut of the host that serves it.',
    `The demo simulated its containers instead, because running real ones needs ${missing}.`,
    leftOutEverywhere,
  ];
}

function listNextCommands(missing: string | undefined): readonly string[] {
  const install = 'npm run package      # builds the packages for your hosts; README.md goes on from there';
  if (missing === undefined) return [install];
  const asRoot = 'sudo npm run demo    # with real containers, on Debian or Ubuntu; installs programs with apt';
  const simulate = 'npm run dev          # a simulated cluster that stays up for your own commands';
  return missing === 'root' ? [asRoot, simulate, install] : [simulate, install];
}

/** Describes a demo that has succeeded. `missing` is what real containers would have needed. */
export function describeEnding(missing: string | undefined): string {
  const sections = {
    'What you saw': missing === undefined ? [...shownEverywhere, ...shownWithContainers] : shownEverywhere,
    'What was left out': listLeftOut(missing),
    Next: listNextCommands(missing),
  };
  return Object.entries(sections)
    .map(([title, lines]) => [`== ${title}`, ...lines].join('\n   '))
    .join('\n\n');
}
