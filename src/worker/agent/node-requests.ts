import { defined } from '../../lib/defined.ts';
import { detailsOf, messageOf } from '../../lib/errors.ts';
import type { NodeReply, NodeRequest } from '../../model/messages/node-request.ts';
import type { NodeVolumes } from '../executor/port.ts';
import type { ImageCollector } from './image-collector.ts';
import { answerQuestion } from './volumes/reports.ts';

interface Storage {
  readonly volumes: NodeVolumes | undefined;
  readonly images: ImageCollector | undefined;
}

/** Carries out a manager's request. A failure is part of the reply. */
export async function replyTo(request: NodeRequest, { volumes, images }: Storage): Promise<NodeReply> {
  try {
    if (request.kind !== 'listImages' && request.kind !== 'removeImages') return await answerQuestion(volumes, request);
    return { inventory: (await images?.answer(request)) ?? { images: [], totalBytes: 0 } };
  } catch (error) {
    return { error: messageOf(error), ...defined({ errorCode: detailsOf(error).code }) };
  }
}
