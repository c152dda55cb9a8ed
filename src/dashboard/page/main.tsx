import { render } from 'preact';
import { linkSecret, signIn } from './api.ts';
import { App } from './app.tsx';

function SignedOut() {
  return (
    <main class="signed-out">
      <img src="/icon.svg" alt="" width="28" height="28" />
      <h1>You need a new link</h1>
      <p class="muted">
        A link works once. Press Enter in the terminal where <code>tscluster dashboard</code> runs, and open the link
        that it prints.
      </p>
    </main>
  );
}

// A link that is pasted into an open tab changes only the fragment, so the page reloads to sign in.
window.addEventListener('hashchange', () => linkSecret() !== undefined && location.reload());
render((await signIn()) ? <App /> : <SignedOut />, document.body);
