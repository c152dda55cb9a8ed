/** The answers to the lookup of an image. */

export interface ApiDistribution {
  /** A tscluster extension: the image was pushed to the managers. */
  readonly InCluster?: boolean;
  readonly Descriptor?: { readonly digest?: string };
  readonly Platforms?: readonly { readonly architecture?: string; readonly os?: string }[] | null;
}

/** The answer to a lookup with a service's stored login. */
export interface ServiceDistribution extends ApiDistribution {
  /**
   * Set in place of the other fields if the service has no stored login, or the registry refuses
   * it.
   */
  readonly StoredLogin?: 'absent' | 'refused';
  /** The ids of the request's peers that have the same login, for which the answer holds too. */
  readonly SameLogin?: readonly string[];
}
