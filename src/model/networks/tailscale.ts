/** Tailscale drops packets with its addresses on every link but its own, so also in our tunnel. */

/** Whether the link is Tailscale's, by its name or by the IPv6 prefix that Tailscale gives it. */
export function isTailscaleLink(
  name: string,
  host: readonly { readonly name: string; readonly address: string }[],
): boolean {
  return (
    /^tailscale\d+$/.test(name) || host.some((one) => one.name === name && one.address.startsWith('fd7a:115c:a1e0:'))
  );
}

/** Says why no encrypted cluster is founded on an address of Tailscale, and what to do. */
export function explainTailscale(address: string): string {
  return `${address} belongs to Tailscale, where an encrypted data path carries nothing: add "--data-path plain", since Tailscale encrypts already, or advertise another address`;
}
