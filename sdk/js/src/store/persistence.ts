// Asking the browser not to evict this origin's storage when the disk runs short.

/**
 * Whether the browser has promised to keep this origin's storage. It is `prompt` if `requestPersistence` would ask the
 * user, and `denied` also where there is nobody to ask, as in Node or on a page from plain http.
 */
export type Persistence = 'granted' | 'denied' | 'prompt';

/**
 * Reports whether this is Firefox, which asks the user where the other browsers decide by themselves. No API tells,
 * but only Firefox gives its errors a fileName.
 */
function asksUser(): boolean {
  return 'fileName' in new Error();
}

/**
 * Asks the browser to keep this origin's storage, and returns the answer. Firefox asks the user, so explain why first.
 * It stays pending for as long as the user does not answer, and never rejects.
 */
export async function requestPersistence(): Promise<'granted' | 'denied'> {
  try {
    const { storage } = navigator;
    return (await (storage.persist ? storage.persist() : storage.persisted())) ? 'granted' : 'denied'; // a worker cannot ask
  } catch {
    return 'denied';
  }
}

/** Returns the browser's answer, as far as it gives one without asking the user. It never rejects. */
export async function persistence(): Promise<Persistence> {
  if (!asksUser()) return requestPersistence();
  try {
    if (await navigator.storage.persisted()) return 'granted';
    const { state } = await navigator.permissions.query({ name: 'persistent-storage' });
    return state === 'granted' ? await requestPersistence() : state;
  } catch {
    return 'denied';
  }
}
