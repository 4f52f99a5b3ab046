// Keeps a page responsive. Chromium completes WebCrypto calls without returning to the event loop,
// so a loop over many messages would be one long task, however often it awaits.

/** A task takes at most so many steps, and begins none after so many ms. */
const stepsPerTask = 16;
const taskTime = 5;

const waiting: (() => void)[] = []; // one for each loop that is running
let steps = 0; // in this task
let posted = false; // a message on the channel is on its way
let firstStepAt = 0;
let pausedAt = 0; // when the first of the waiting loops paused
let channel: MessageChannel | undefined; // unlike timers, it is not throttled in a background tab

/**
 * Must be awaited before each step of a long piece of work. It lets the page run its other tasks
 * if this one has had its share. Callers continue in the order of their calls.
 */
export function pauseIfBusy(): Promise<void> | undefined {
  if (!globalThis.isSecureContext) return undefined; // not a browser
  if (steps >= stepsPerTask || (steps > 0 && performance.now() - firstStepAt > taskTime)) {
    if (waiting.length === 0) pausedAt = performance.now();
    return new Promise((resolve) => waiting.push(resolve));
  }
  countStep();
  return undefined;
}

function countStep(): void {
  if (steps++ > 0) return;
  firstStepAt = performance.now();
  if (posted) return;
  posted = true;
  if (channel === undefined) {
    channel = new MessageChannel();
    channel.port1.addEventListener('message', () => {
      posted = false;
      resume();
    });
    channel.port1.start();
  }
  channel.port2.postMessage(null);
}

/** Must be called by the handlers of events that can be so many that the paused loops would not get their turn. */
export function resumeIfStarved(): void {
  if (waiting.length > 0 && performance.now() - pausedAt > taskTime) resume();
}

function resume(): void {
  steps = 0;
  pausedAt = performance.now();
  for (const proceed of waiting.splice(0, stepsPerTask)) {
    countStep();
    proceed();
  }
}
