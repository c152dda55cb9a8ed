import type { Control } from '../model/messages/control.ts';
import type { CertificateAuthority } from './ca/ca.ts';
import type { Dispatcher } from './dispatcher/index.ts';

/** The parts that exist only while this manager leads. */
export interface Leadership {
  readonly dispatcher: Dispatcher;
  readonly control: Control;
  readonly ca: CertificateAuthority;
}
