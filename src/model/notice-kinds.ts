/** Every kind of notice that a deploy gives, with its level and the deploys that show it. */

export interface NoticeRule {
  /** A `note` has no label. `failure`: a service will not work. */
  readonly level: 'note' | 'warning' | 'failure';
  /**
   * `change`: only if the plan writes the notice's service. `creation`: only if it creates that
   * service. `takeover`: only if it takes over from another client, which reads the file
   * differently.
   */
  readonly due: 'always' | 'change' | 'creation' | 'takeover';
  /** The notice comes before the first write, which may lose files or a password. */
  readonly precedesWrites?: true;
}

const note = { level: 'note', due: 'change' } as const;
const warning = { level: 'warning', due: 'always' } as const;
const failure = { level: 'failure', due: 'always' } as const;

/**
 * A fact that outlasts the deploy is also a problem, whose code is its kind here. The leader sends
 * some of these names, so they keep their spelling.
 */
const rules = {
  // How the files are read.
  yaml: note,
  override: note,
  unset: note,
  ignored: note,
  'no-effect': note,
  misplaced: note,
  'env-line': note,
  'no-label': note,
  dotenv: { ...note, due: 'takeover' },
  'env-syntax': { ...note, due: 'takeover' },
  'expanded-default': { ...note, due: 'takeover' },
  'would-stop': warning,

  // Keys of a service.
  network_mode: note,
  ports: note,
  security_opt: note,
  extra_hosts: note,
  gpus: note,
  deploy: note,
  labels: note,
  command: note,
  restart: note,
  depends_on: note,
  'x-schedule': note,
  // Later on, `no-node` says so if no node has what these ask for.
  devices: { ...note, due: 'creation' },
  runtime: { ...note, due: 'creation' },
  'missing-dependency': warning,
  'own-name': failure,
  'docker-socket': failure,

  // Mounts.
  'covers-image': note,
  'source-code': note,
  'read-only': note,
  'root-only': note,
  'links-out': note,
  nested: note,
  'partly-missing': note,
  'files-appeared': warning,
  'stays-bound': warning,
  'left-behind': warning,
  submodule: warning,
  'windows-script': warning,
  'missing-path': failure,

  // Data and passwords.
  'database-password': note,
  'volume-anonymous': { ...warning, precedesWrites: true },
  'earlier-secret': { ...warning, precedesWrites: true },
  'unused-volume': warning,
  'has-backup': warning,
  'two-writers': warning,
  'stops-first': warning,
  split: warning,
  united: warning,

  // Images. An image that the user expected is missed most when nothing changes.
  'not-built': { ...note, due: 'always' },
  'kept-build': { ...note, due: 'always' },
  'kept-database': { ...note, due: 'always' },
  'replaced-build': note,
  'rolled-back-build': warning,
  'registry-build': warning,
  ancestor: warning,
  'secret-in-build': warning,

  // Networks, ports and routes.
  bridge: note,
  'other-name': note,
  'way-out': note,
  'network-drift': warning,
  'unreachable-dns': warning,
  'closed-port': warning,
  'open-database': warning,
  'open-port': warning,
  /** Two stacks share a route's host. The problem with this code is another fact. */
  'shared-host': warning,
  'no-address': failure,

  // The cluster.
  rehearsal: warning,
  /** Any other warning of the leader, which every client gets as a plain text. */
  leader: warning,
  'no-node': failure,
} as const;

export type NoticeKind = keyof typeof rules;

export const noticeRules: Readonly<Record<NoticeKind, NoticeRule>> = rules;

export function isNoticeKind(kind: string): kind is NoticeKind {
  return Object.hasOwn(rules, kind);
}
