/** Commands for the user to run in a terminal. */

import { useEffect, useState } from 'preact/hooks';
import { type RemedyStep, stepText } from '../../../model/problem.ts';
import { clock } from '../clock.ts';
import { useAbout } from '../hooks.ts';
import { Dialog } from './basics.tsx';

const outcomeShownMs = 2_000;

/** Shows a command on a line of its own. The button copies it without the host's prompt. */
export function Command(step: RemedyStep) {
  const [label, setLabel] = useState('Copy');
  useEffect(() => clock.timer(outcomeShownMs, () => setLabel('Copy')), [label]);
  const copy = () =>
    navigator.clipboard.writeText(step.run).then(
      () => setLabel('Copied'),
      () => setLabel('Not allowed'),
    );
  return (
    <div class="command">
      <code>{stepText(step)}</code>
      <button type="button" aria-live="polite" onClick={copy}>
        {label}
      </button>
    </div>
  );
}

/**
 * Offers the commands that restore a volume. It is no `Action`, because a restore has no dry run
 * that the page could show first.
 */
export function Restore({ volume }: { volume: string }) {
  const [isOpen, setOpen] = useState(false);
  if (!useAbout()?.canChange) return null;
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpen(true)}>
        Restore…
      </button>
      {isOpen && (
        <Dialog label={`Restore ${volume}`} onClose={() => setOpen(false)}>
          <div class="confirmation">
            <h2>Restore {volume}</h2>
            <div>
              List its backups in your terminal:
              <Command run={`tscluster backups ls ${volume}`} />
            </div>
            <div>
              Restore the newest, or add <code>--at ID</code> for an earlier one:
              <Command run={`tscluster volume restore ${volume}`} />
            </div>
            <p class="notice warning">Its tasks continue without what they wrote after that backup.</p>
            <div class="actions">
              <button type="button" onClick={() => setOpen(false)}>
                Close
              </button>
            </div>
          </div>
        </Dialog>
      )}
    </>
  );
}
