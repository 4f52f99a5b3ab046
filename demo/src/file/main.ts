// The download page (spec files.md, "The download page"). It may share its origin with the demo's identity, so it
// never shows a file, and never gives one a type that a browser would show.

import { type FileRef, parseRef } from '../../../sdk/js/src/files/index.js';
import { Identity, type SottoError } from '../../../sdk/js/src/index.js';
import { browserProblem } from '../browser.js';
import { byID } from '../util/dom.js';
import { messageOf, size } from '../util/text.js';
import { isLikeRecoveryKey } from '../tokens.js';
import { type Access, asOutsider, logIn, messengersToken } from './access.js';
import { date, erasedAfterDialog, explain, explainLink, needsDialog, notForOutsiders } from './problems.js';
import { chosenTarget, hasSaveDialog, joinParts, type Target, temporaryTarget, TooLarge } from './targets.js';

/** How long a temporary copy is kept for the browser to save it, in ms. */
const copyTime = 30 * 60_000;

const controls = ['access', 'download', 'transfer', 'erase'] as const;

/** Shows a state: what has happened, and the one control that goes on from there. */
function show(state: { status?: string; problem?: string; control?: (typeof controls)[number] }): void {
  byID('status').textContent = state.status ?? '';
  byID('problem').textContent = state.problem ?? '';
  for (const id of controls) byID(id).hidden = id !== state.control;
}

function askForToken(problem: string): Promise<string> {
  show({ problem, control: 'access' });
  const input = byID<HTMLInputElement>('token');
  input.focus();
  return new Promise((resolve) => byID('access').addEventListener('submit', (e) => {
    e.preventDefault();
    resolve(input.value);
    input.value = '';
  }, { once: true }));
}

/** Returns undefined if the relay refuses the login or the download. */
function unlessRefused(attempt: Promise<Access>): Promise<Access | undefined> {
  return attempt.catch((err: unknown) => {
    if (['not-authenticated', 'denied'].includes((err as SottoError).code)) return undefined;
    throw err;
  });
}

/** Logs in, with the messenger's token if there is one. Otherwise it tries as an outsider, and only then asks for a token. */
async function connect(ref: FileRef, identity: Identity): Promise<Access> {
  show({ status: 'Looking for the file…' });
  let access = await unlessRefused(logIn(ref, identity, await messengersToken()));
  let problem = 'This relay is private. Enter an access token from its operator.';
  try {
    access ??= await unlessRefused(asOutsider(ref));
  } catch (err) {
    const { code } = err as SottoError;
    if (code === 'not-found' && ref.expires > Date.now()) problem = notForOutsiders(ref);
    else if (code !== 'unsupported-version' && code !== 'disconnected') throw err;
  }
  while (access === undefined) {
    const token = await askForToken(problem);
    if (isLikeRecoveryKey(token)) {
      problem = 'That is a recovery key, which no relay may get. Enter an access token.';
      continue;
    }
    show({ status: 'Looking for the file…' });
    access = await unlessRefused(logIn(ref, identity, token));
    problem = 'This relay does not accept that token for downloads. It may be mistyped, expired or revoked; enter another one.';
  }
  return access;
}

const warnOfLeaving = (e: Event): void => e.preventDefault();

class Download {
  private stop: AbortController | undefined;
  /** Set once the user has been told that the file must go through the save dialog. */
  private usesDialog = false;

  constructor(private readonly access: Access, private readonly ref: FileRef) {
    byID('download').addEventListener('click', () => void this.run());
    byID('cancel').addEventListener('click', () => this.stop?.abort());
    byID('erase').addEventListener('click', () => void this.erase());
  }

  private async run(): Promise<void> {
    const { signal } = (this.stop = new AbortController());
    let target: Target | undefined;
    show({ status: this.usesDialog ? 'Choose a new name for the file.' : 'Preparing the download…' });
    addEventListener('beforeunload', warnOfLeaving);
    try {
      target = await (this.usesDialog ? chosenTarget(this.access.name) : temporaryTarget(this.ref.size));
      if (target === undefined) return this.offerAgain({});
      await this.transfer(target, signal);
      if (target.content) await this.handOver(target.content(), target.discard);
      else if (this.ref.token) await this.erase();
      else show({ status: 'The file was verified and saved.' });
    } catch (err) {
      if (err instanceof TooLarge && hasSaveDialog && !this.usesDialog) {
        this.usesDialog = true;
        byID('once').textContent = erasedAfterDialog;
        return this.offerAgain({ problem: needsDialog });
      }
      await target?.stream.abort().catch(() => undefined);
      const rest = await target?.discard().catch(() => ' An empty file may be left; delete it.') ?? '';
      this.offerAgain(signal.aborted ? { status: `The download was cancelled.${rest}` } : { problem: explain(err, this.ref) + rest });
    } finally {
      removeEventListener('beforeunload', warnOfLeaving);
    }
  }

  private offerAgain(state: { status?: string; problem?: string }): void {
    show({ ...state, control: 'download' });
    byID('download').focus();
  }

  private async transfer(target: Target, signal: AbortSignal): Promise<void> {
    const total = this.ref.size;
    let drawn = -Infinity;
    const onProgress = (done: number): void => {
      if (done < total && performance.now() - drawn < 100) return;
      drawn = performance.now();
      byID<HTMLProgressElement>('progress').value = done / (total || 1);
      byID('amount').textContent = `${size(done)} of ${size(total)}`;
    };
    onProgress(0);
    show({ status: 'Downloading. Keep this page open.', control: 'transfer' });
    byID('cancel').focus();
    const { stream } = await this.access.open({ signal, onProgress });
    await (this.usesDialog ? stream.pipeThrough(joinParts()) : stream).pipeTo(target.stream, { signal });
  }

  /** Lets the browser save the content. The page cannot know whether it does, so only the user can have the file erased. */
  private async handOver(content: Blob, discard: () => Promise<void>): Promise<void> {
    await content.slice(-1).arrayBuffer(); // a Blob for which the browser had no room fails only when it is read
    const link = byID<HTMLAnchorElement>('again');
    link.href = URL.createObjectURL(content);
    link.download = this.access.name;
    link.hidden = false;
    link.click();
    setTimeout(() => {
      link.hidden = true;
      URL.revokeObjectURL(link.href);
      void discard();
    }, copyTime);
    show({ status: 'The file was verified and handed to your browser. Look for it in your downloads.', control: this.ref.token ? 'erase' : undefined });
  }

  private async erase(): Promise<void> {
    show({ status: 'The file was saved. Erasing it from the relay…' });
    try {
      await this.access.erase(AbortSignal.timeout(15_000));
    } catch (err) {
      const why = err instanceof DOMException ? 'The relay does not answer.' : `(${messageOf(err)})`;
      const problem = `The file was saved, but could not be erased, so the link may still work. ${why}`;
      if ((err as SottoError).code !== 'not-found') return show({ problem, control: 'erase' });
    }
    byID('once').hidden = true;
    show({ status: 'The file was verified and saved, and is erased from the relay. This link no longer works.' });
  }

  offer(): void {
    const { ref } = this;
    byID('name').textContent = this.access.name;
    const until = ref.expires > Date.now() ? ` · available until ${date(ref.expires)}` : ''; // the relay may have extended it
    byID('facts').textContent = size(ref.size) + until;
    byID('facts').hidden = false;
    byID('once').hidden = ref.token === undefined;
    show({ control: 'download' });
  }
}

async function start(): Promise<void> {
  byID('unstarted').remove();
  addEventListener('hashchange', () => location.reload());
  let ref: FileRef;
  try {
    ref = parseRef(location.hash);
  } catch (err) {
    return show({ problem: explainLink(err) });
  }
  const insecure = 'Browsers decrypt files only on pages from https://. Use such a link.';
  const problem = isSecureContext ? await browserProblem() : insecure;
  if (problem !== undefined) return show({ problem: `${problem} The command “sotto get LINK” also fetches the file.` });
  const identity = await Identity.generate(); // it is never stored
  try {
    new Download(await connect(ref, identity), ref).offer();
  } catch (err) {
    show({ problem: explain(err, ref) });
  }
}

void start();
