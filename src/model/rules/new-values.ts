/**
 * The rules for values that a service does not have yet. A stored service may break them, and must
 * still be scaled, updated and rolled back, so they are no rows of the rule book.
 */

import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { ownLabels } from '../services/labels.ts';
import type { ServiceSpec } from '../spec.ts';
import { expandTemplate } from '../values/template.ts';

/** Checks the values of `spec` that none of the `earlier` specs has. Errors: `invalid`. */
export function checkNewValues(spec: ServiceSpec, earlier: readonly ServiceSpec[]): void {
  for (const { list, check } of rules) {
    const known = new Set(earlier.flatMap(list));
    for (const value of list(spec)) if (!known.has(value)) check(value);
  }
}

interface Rule {
  list(spec: ServiceSpec): readonly string[];
  check(value: string): void;
}

const rules: readonly Rule[] = [
  { list: ({ Labels }) => [Labels[ownLabels.scheduleZone.name] ?? []].flat(), check: checkZone },
  { list: ({ TaskTemplate }) => Object.keys(TaskTemplate.ContainerSpec.Sysctls ?? {}), check: checkSysctl },
  { list: listShortestHostname, check: checkHostnameLength },
];

/** The names of three letters that the IANA database has. */
const shortZones = /^(CET|EET|EST|GMT|HST|MET|MST|PRC|ROC|ROK|UCT|UTC|WET)$/i;

/** Refuses the abbreviations that only `Intl` knows. It takes BST for Bangladesh, for example. */
function checkZone(zone: string): void {
  if (zone.length !== 3 || shortZones.test(zone)) return;
  throw invalid(
    `the time zone ${quote(zone)} is an abbreviation, which may mean several zones: use a name such as Europe/London`,
  );
}

/** The sysctls of which a container has its own. runc and crun refuse all others. */
const ownSysctls = /^(net\.|fs\.mqueue\.|kernel\.(msg(max|mnb|mni)|sem|shm(all|max|mni|_rmid_forced)|domainname)$)/;

function checkSysctl(name: string): void {
  if (ownSysctls.test(name.replaceAll('/', '.'))) return;
  throw invalid(
    `the sysctl ${name} holds for a whole host, so no container can set it: remove it, and set it on each node, in a file of /etc/sysctl.d`,
  );
}

/**
 * Expands a hostname's template for the first slot, on a node with the shortest name. Lists nothing
 * if only a node can tell the result.
 */
function listShortestHostname({ Name, Labels, TaskTemplate }: ServiceSpec): readonly string[] {
  const { Hostname = '' } = TaskTemplate.ContainerSpec;
  if (/\b(if|with)\b/.test(Hostname)) return [];
  const ID = 'x'.repeat(25);
  const context = {
    Service: { ID, Name, Labels },
    Node: { ID, Hostname: 'x', Platform: { Architecture: 'x', OS: 'x' } },
    Task: { ID, Name: `${Name}.1.${ID}`, Slot: '1' },
  };
  try {
    return [expandTemplate(Hostname, context, 'hostname')];
  } catch {
    return [];
  }
}

function checkHostnameLength(name: string): void {
  if (name.length <= 64) return;
  throw invalid(
    `the hostname's template gives at least ${name.length} characters, and Linux allows 64: use shorter parts, such as {{.Task.Slot}} in place of an id`,
  );
}
