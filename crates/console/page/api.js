// The requests to the console.

import { redraw } from './dom.js';

/** Moves the token from the address into the storage of this origin, so that it stays out of screenshots. */
export function takeToken() {
  const token = location.hash.match(/^#token=(\w+)$/)?.[1];
  if (!token) return;
  localStorage.setItem('token', token);
  history.replaceState(null, '', '/');
}

/** Returns the result of a request. An error has the console's text, and its `status` if the console has answered. */
export async function call(name, parameters = {}) {
  const headers = {
    Authorization: `Bearer ${localStorage.getItem('token')}`,
    'Content-Type': 'application/json',
  };
  const response = await fetch(`/api/${name}`, {
    method: 'POST',
    headers,
    body: JSON.stringify(parameters),
  }).catch(() => {
    throw new Error('The console does not answer.');
  });
  const result = await response.json();
  if (!response.ok) throw Object.assign(new Error(result.error), { status: response.status });
  return result;
}

/** The requests of one part of the page. A new request or `stop` makes it ignore the answers to earlier ones. */
export class Task {
  isBusy = false;
  error = null;
  #turn = 0;

  /** Sends a request, and passes its result to `use`. */
  async run(name, parameters, use) {
    const turn = ++this.#turn;
    this.isBusy = true;
    const outcome = await call(name, parameters).then(
      (result) => ({ result }),
      (error) => ({ error }),
    );
    if (turn !== this.#turn) return;
    this.isBusy = false;
    this.error = outcome.error?.message;
    if (outcome.result) use(outcome.result);
    redraw();
  }

  stop() {
    this.#turn++;
    this.isBusy = false;
    this.error = null;
  }
}
