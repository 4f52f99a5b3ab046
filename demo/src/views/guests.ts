// What a private relay means for those who invite people.

import type { Client, Key } from '../../../sdk/js/src/index.js';
import { copyRow, h } from '../util/dom.js';

/** Returns whom a relay admits: anybody, also the guests of its users, or only those whom its operator has listed. */
export async function admissionAt(client: Client): Promise<'anybody' | 'guests' | 'listed'> {
  const answer = await client.capabilities();
  const { features, unavailable } = answer as { features?: string[]; unavailable?: Record<string, string> };
  if (features?.includes('guests')) return 'guests';
  return unavailable?.guests === undefined ? 'anybody' : 'listed';
}

/** The command by which a guest's links admit people too. The socket is that of deploy/sotto.service. */
export function promotionCommand(key: Key): HTMLElement {
  const command = `sotto admin guests promote ${key} --admin /run/sotto/admin.sock`;
  return copyRow('Command for the operator, who may use another socket',
    h('output', { class: 'mono small' }, command), 'command');
}
