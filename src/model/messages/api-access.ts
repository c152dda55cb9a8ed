/** The API's documents for access from other machines. */

export interface ApiAccess {
  readonly ID: string;
  readonly Name: string;
  readonly ReadOnly: boolean;
  readonly State: string;
  readonly CreatedAt: string;
  readonly ExpiresAt: string;
  readonly Limit?: ApiLimit;
  /** Why a valid limited access can change nothing at present, and what to do. */
  readonly Closed?: string;
  /** Who created the access, named like the actor of an event. Absent: unknown. */
  readonly MadeBy?: string;
  /** Ids of the access that created this access, and of its own creators in turn. */
  readonly Ancestors?: readonly string[];
}

export interface ApiLimit {
  readonly Stacks: readonly string[];
  readonly Allow: readonly string[];
}

export interface NewLimitedAccess extends ApiLimit, Omit<NewAccess, 'ReadOnly'> {}

export interface AccessChange {
  readonly Add: ApiLimit;
  readonly Remove: ApiLimit;
}

/** What a limited access may not deploy of one object. `Key` is the stack file's key, or empty. */
export interface AccessRefusal {
  readonly Kind: string;
  readonly Name: string;
  readonly Key: string;
  readonly Reason: string;
}

export interface NewAccess {
  readonly Name: string;
  readonly ReadOnly: boolean;
  /** The signing request as PEM. The private key stays with the client. */
  readonly SigningRequest: string;
}

export interface CreatedAccess {
  readonly ID: string;
  readonly Certificate: string;
  readonly CA: string;
  /** `tcp://` of each manager that serves the API, the one that was asked first. */
  readonly Hosts: readonly string[];
  readonly Warnings?: readonly string[];
}
