/** The parts of node-forge that `der.ts` loads. Each part adds itself to this object. */
declare module 'node-forge/lib/forge.js' {
  import type { asn1, util } from 'node-forge';

  const forge: { readonly asn1: typeof asn1; readonly util: typeof util };
  export default forge;
}

declare module 'node-forge/lib/asn1.js';
