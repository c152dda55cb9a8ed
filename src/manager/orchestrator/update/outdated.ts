/**
 * Which tasks are out of date, remembered per spec version: tasks of one version have equal specs,
 * and comparing two specs costs a thousand times more than comparing two numbers.
 */
import { BoundedCache } from '../../../lib/bounded-cache.ts';
import { defined } from '../../../lib/defined.ts';
import type { Node, Service, Task } from '../../../model/objects.ts';
import { isOutdated } from '../../../tasks/up-to-date.ts';

const versionsMax = 1000;

/** `depends`: only the placement differs, so the task's node decides. */
type Answer = 'current' | 'outdated' | 'depends';

export class OutdatedVersions {
  readonly #service: Service;
  readonly #answers = new BoundedCache<number, Answer>(versionsMax);

  constructor(service: Service) {
    this.#service = service;
  }

  has(task: Task, node: Node | undefined): boolean {
    if (task.specVersion === this.#service.specVersion) return false;
    let answer = this.#answers.get(task.specVersion);
    if (answer === undefined) this.#answers.set(task.specVersion, (answer = this.#compare(task)));
    return answer === 'depends' ? isOutdated(task, this.#service, node) : answer === 'outdated';
  }

  #compare(task: Task): Answer {
    if (!isOutdated(task, this.#service, undefined)) return 'current';
    return isOutdated(withPlacementOf(this.#service, task), this.#service, undefined) ? 'outdated' : 'depends';
  }
}

/** Returns the task with the service's placement, so that a comparison ignores placement. */
function withPlacementOf({ spec }: Service, task: Task): Task {
  const { Placement: _, ...rest } = task.spec;
  const { Placement } = spec.TaskTemplate;
  return { ...task, spec: { ...rest, ...defined({ Placement }) } };
}
