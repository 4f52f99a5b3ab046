/** Returns a function that runs f. Calls during a run lead to one more run after it. f must not reject. */
export function serial(f: () => Promise<void>): () => void {
  let running = false;
  let due = false;
  const run = async (): Promise<void> => {
    running = true;
    while (due) {
      due = false;
      await f();
    }
    running = false;
  };
  return () => {
    due = true;
    if (!running) void run();
  };
}
