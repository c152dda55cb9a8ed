/** The button that shows values which may be passwords. A page may be on a wall screen. */
import type { Values } from '../../protocol.ts';

export function ValuesButton({ values, onChange }: { values: Values; onChange(values: Values): void }) {
  const isShown = values === 'shown';
  return (
    <p class="toolbar">
      <button type="button" onClick={() => onChange(isShown ? 'hidden' : 'shown')}>
        {isShown ? 'Hide values' : 'Show values'}
      </button>
    </p>
  );
}
