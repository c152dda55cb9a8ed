/**
 * xterm.js writes `<style>` elements and `style` attributes, which the content policy forbids.
 * This gives the former the page's nonce, and sends the latter through the CSS object model.
 * It patches the document itself, because parts of xterm.js 6.0 ignore `documentOverride`.
 */
const nonce = document.querySelector<HTMLElement>('link[nonce]')?.nonce ?? '';
const createElement = document.createElement.bind(document);

document.createElement = (tag: string) =>
  Object.assign(createElement(tag), tag === 'style' ? { nonce } : { setAttribute });

function setAttribute(this: HTMLElement, name: string, value: string): void {
  if (name === 'style') this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
}
