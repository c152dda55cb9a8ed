import type { FastifyRequest } from 'fastify';
import { invalid } from '../../lib/errors.ts';
import type { DeployRecords } from '../../model/messages/service-write.ts';
import type { SecretChange } from '../../model/releases/deploy-record.ts';
import { routesMax } from '../../model/routes/route.ts';
import { list, object, string, unsigned } from '../../model/rules/types.ts';
import { type DeployStep, namedPortsMax, removedNamesMax, secretChangesMax } from '../../model/services/service.ts';
import { fitVariables } from '../../model/services/variable-record.ts';
import { checkName } from '../../model/values/names.ts';
import { decodeBody } from '../body.ts';
import { flag, param } from '../query.ts';
import { readCount } from './history.ts';

const keyLabelsMax = 100;
const keyLabelLengthMax = 100;
const leavesMax = 1_000;

export const secretChange = object<SecretChange>(
  { Before: string, After: string },
  { zero: { Before: '', After: '' } },
);
const stepRules = object<DeployStep>(
  {
    Number: unsigned,
    Step: unsigned,
    Next: string,
    Removed: list(string),
    RouteSecrets: list(secretChange),
    Commit: string,
    KeyLabels: list(string),
    WorkedPorts: list(unsigned),
    NamedPorts: list(unsigned),
  },
  { zero: { Number: 0, Step: 0, Next: '', Removed: [] } },
);

/** Reads our own parameters, with which `stack deploy` creates and updates services. */
export function deployStep(request: FastifyRequest): DeployRecords {
  const replaces = param(request, 'replaces');
  return {
    ...readStep(request),
    ...readCommit(request),
    ...readVariables(request),
    ...readLeaves(request),
    ...(replaces && { replaces }),
  };
}

function readLeaves(request: FastifyRequest): DeployRecords {
  const text = param(request, 'leaves');
  if (text === '') return {};
  const leaves = decodeBody(Buffer.from(text), list(string)) ?? [];
  if (leaves.length > leavesMax) throw invalid(`leaves: at most ${leavesMax} names`);
  return { leaves };
}

function readVariables(request: FastifyRequest): DeployRecords {
  const text = param(request, 'variables');
  if (text === '') return {};
  const variables = decodeBody(Buffer.from(text), list(string)) ?? [];
  if (fitVariables(variables).length < variables.length) throw invalid('variables: too many, or one is no name');
  return { variables };
}

function readStep(request: FastifyRequest): DeployRecords {
  const text = param(request, 'step');
  if (text === '') return {};
  const step = decodeBody(Buffer.from(text), stepRules);
  if (step.Removed.length > removedNamesMax) throw invalid(`step: at most ${removedNamesMax} removed services`);
  for (const name of [step.Next, ...step.Removed].filter(Boolean)) checkName(name);
  if ((step.RouteSecrets?.length ?? 0) > secretChangesMax) throw invalid(`step: at most ${secretChangesMax} secrets`);
  if (step.KeyLabels?.some((name) => name.length > keyLabelLengthMax) || (step.KeyLabels?.length ?? 0) > keyLabelsMax)
    throw invalid(`step: at most ${keyLabelsMax} labels of ${keyLabelLengthMax} characters`);
  if ((step.WorkedPorts?.length ?? 0) > routesMax) throw invalid(`step: at most ${routesMax} ports`);
  if ((step.NamedPorts?.length ?? 0) > namedPortsMax) throw invalid(`step: at most ${namedPortsMax} named ports`);
  if (step.Commit !== undefined) checkCommit(step.Commit);
  const entry = param(request, 'entry');
  return { step, ...(entry && { entry: readCount(entry, 'deploy') }), ...readBasis(request) };
}

function readBasis(request: FastifyRequest): DeployRecords {
  const text = param(request, 'basis');
  if (text === '') return {};
  return { basis: { present: text === '0' ? 0 : readCount(text, 'deploy'), isReturning: flag(request, 'returning') } };
}

function readCommit(request: FastifyRequest): DeployRecords {
  const commit = param(request, 'commit');
  if (commit === '') return {};
  checkCommit(commit);
  return { commit };
}

function checkCommit(commit: string): void {
  if (!/^[0-9a-f]{40,64}(-dirty)?$/.test(commit)) throw invalid('commit: give a full hash, with or without "-dirty"');
}
