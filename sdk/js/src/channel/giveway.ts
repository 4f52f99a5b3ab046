// Makes idle channels for calls give way to new ones (docs/spec/channel.md, "Giving way").

/** A channel for calls. */
export interface Dismissible {
  /** When its last call ended, by performance.now, or undefined while it has calls. */
  readonly idleSince: number | undefined;
  giveWay(): void;
}

/**
 * Asks the channels that have been idle longest to give way, until a sixteenth of `maxChannels` is free. `count` is the number of
 * channels in use. It reports whether any channel is going to give way.
 */
export function makeRoom(channels: Iterable<Dismissible>, count: number, maxChannels: number): boolean {
  const surplus = count - (maxChannels - Math.floor(maxChannels / 16));
  if (surplus <= 0) return false;
  const idle = [...channels].filter(({ idleSince }) => idleSince !== undefined);
  idle.sort((a, b) => a.idleSince! - b.idleSince!);
  for (const channel of idle.slice(0, surplus)) channel.giveWay();
  return idle.length > 0;
}
