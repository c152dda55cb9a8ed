/** The small parts that all screens share. */

import type { ComponentChildren } from 'preact';
import { useContext, useLayoutEffect, useRef } from 'preact/hooks';
import { asSentence, capitalize } from '../../../lib/text.ts';
import { type Status } from '../../../presentation/health.ts';
import { clock } from '../clock.ts';
import { agoText, linkTo } from '../format.ts';
import { StaleContext, useTick } from '../hooks.ts';

interface Parent {
  children?: ComponentChildren;
}

export function Badge({ status }: { status: Status }) {
  return <span class={`badge ${status.level}`}>{status.text}</span>;
}

export function Empty({ children }: Parent) {
  return <p class="empty">{children}</p>;
}

export function Problem({ text }: { text: string | undefined }) {
  return text ? (
    <p class="notice warning" role="alert">
      {asSentence(text)}
    </p>
  ) : null;
}

/**
 * Shows why a call or a stream has failed. Without a leader all of them fail, and the notice at the
 * top of the page says why.
 */
export function CallError({ text }: { text: string | undefined }) {
  return useContext(StaleContext) ? null : <Problem text={text} />;
}

export function Notes({ notes = [] }: { notes: readonly Status[] | undefined }) {
  return notes.map(({ level, text }) => (
    <p key={text} class={`notice ${level}`}>
      {asSentence(text)}
    </p>
  ));
}

/** Opens a route of the cluster in a new tab. */
export function Site({ url }: { url: string }) {
  if (!/^https?:\/\/[^*]+$/.test(url)) return <span class="site">{url}</span>;
  return (
    <a class="site" href={url} target="_blank" rel="noreferrer">
      {url}
    </a>
  );
}

export function Ago({ at }: { at: number }) {
  useTick(30_000);
  return (
    <span class="muted nowrap" title={new Date(at).toString()}>
      {agoText(clock.now() - at)}
    </span>
  );
}

/** Links to a service or a node, or shows a dash when the object does not exist. */
export function Link({ kind, to }: { kind: 'service' | 'node'; to: { id: string; name: string } | undefined }) {
  return to === undefined ? <span class="muted">–</span> : <a href={linkTo(kind, to.id)}>{to.name}</a>;
}

export function useTitle(title: string): void {
  useLayoutEffect(() => {
    document.title = `${title} · tscluster`;
  }, [title]);
}

/** Draws the head of a screen. The children are the screen's actions. */
export function Header({
  title,
  parent,
  status,
  children,
}: Parent & { title: string; parent?: ComponentChildren; status?: Status }) {
  useTitle(title);
  return (
    <header class="header">
      {parent && <span class="parent">{parent}</span>}
      <h1>{title}</h1>
      {status && (
        <span role="status">
          <Badge status={status} />
        </span>
      )}
      <div class="actions">{children}</div>
    </header>
  );
}

export function Section({ title, note, children }: Parent & { title: string; note?: ComponentChildren }) {
  return (
    <section aria-label={title}>
      <header>
        <h2>{title}</h2>
        <span class="muted">{note}</span>
      </header>
      {children}
    </section>
  );
}

/** Draws named values. Empty values are left out. */
export function Facts({ facts }: { facts: Readonly<Record<string, ComponentChildren>> }) {
  return (
    <dl class="facts">
      {Object.entries(facts).map(
        ([name, value]) =>
          value && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

/** Returns the tab that the address asks for, or the summary if the screen has no such tab. */
export function pickTab(others: readonly string[], asked: string): string {
  return others.includes(asked) ? asked : '';
}

/**
 * Draws the tabs of a screen. The summary is at the address `base`, and each tab of `others` is
 * below that address.
 */
export function Tabs({ base, others, current }: { base: string; others: readonly string[]; current: string }) {
  return (
    <nav class="tabs" aria-label="Details">
      {['', ...others].map((tab) => (
        <a key={tab} href={`${base}/${tab}`} aria-current={tab === current && 'page'}>
          {capitalize(tab || 'summary')}
        </a>
      ))}
    </nav>
  );
}

export function Filter({ label, value, onChange }: { label: string; value: string; onChange(value: string): void }) {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={(event) => onChange(event.currentTarget.value)}
    />
  );
}

export function matches(filter: string, ...texts: readonly string[]): boolean {
  return texts.some((text) => text.toLowerCase().includes(filter.trim().toLowerCase()));
}

/**
 * Draws a modal dialog. The browser keeps the focus inside, closes the dialog on Escape, and then
 * gives the focus back.
 */
export function Dialog({ label, onClose, children }: Parent & { label: string; onClose(): void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    element?.querySelector('input')?.select();
    return () => element?.close();
  }, []);
  return (
    <dialog
      ref={dialog}
      aria-label={label}
      onClose={onClose}
      onMouseDown={({ target }) => target === dialog.current && onClose()}
    >
      {children}
    </dialog>
  );
}
