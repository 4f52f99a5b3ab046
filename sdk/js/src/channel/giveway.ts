// Makes idle channels for calls give way to new ones (docs/spec/channel.md, "Giving way").

/** A channel for calls. */
export interface Dismissible {
  /** When its last call ended, by performance.now, or undefined while it has calls. */
  readonly idleSince: number | undefined;
  giveWay(): void;
}

/**
 * Makes those that have been idle longest give way, so that `count` channels leave a sixteenth of the places free. It reports
 * whether any is going to.
 */
export function makeRoom(channels: Iterable<Dismissible>, count: number, maxChannels: number): boolean {
  const surplus = count - (maxChannels - Math.floor(maxChannels / 16));
  if (surplus <= 0) return false;
  const idle = [...channels].filter(({ idleSince }) => idleSince !== undefined);
  idle.sort((a, b) => a.idleSince! - b.idleSince!);
  for (const channel of idle.slice(0, surplus)) channel.giveWay();
  return idle.length > 0;
}
