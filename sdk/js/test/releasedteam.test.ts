// Groups of released and current clients, in Go and TypeScript, at the released and the current relay.

import { test } from 'node:test';
import { loadFullSDK } from './bundle.js';
import { buildHostedPeer, releasedProgram, releases } from './releasedprograms.js';
import { goKind, Team, typeScriptKind } from './releasedteam.js';

for (const commit of process.env.TEST_FULL_SIZE ? releases : [releases[0]!, releases.at(-1)!]) {
  test(`a group with clients of ${commit} survives additions, removals and a restored relay`, async (t) => {
    const oldGo = goKind(`Go of ${commit}`, await buildHostedPeer(commit));
    const newGo = goKind('current Go', await buildHostedPeer());
    const oldSDK = typeScriptKind(`TypeScript of ${commit}`, await loadFullSDK(commit));
    const newSDK = typeScriptKind('current TypeScript', await loadFullSDK());
    const kinds = [oldGo, newGo, oldSDK, newSDK];
    const oldRelay = { name: `the relay of ${commit}`, program: await releasedProgram(commit) };
    const newRelay = { name: 'the current relay', program: undefined };

    // Every group has plain members of all kinds. By default, each kind is the owner or the admin of one group.
    const some = [
      { owner: newSDK, admin: oldGo, relay: oldRelay },
      { owner: oldSDK, admin: newGo, relay: newRelay },
    ];
    // At full size, all pairs of kinds take turns at the two relays. That takes minutes, so only the latest release does it.
    const relays = [newRelay, oldRelay];
    const all = kinds.flatMap((owner, i) => kinds.map((admin, j) => ({ owner, admin, relay: relays[(i + j) % 2]! })));
    const isFullSize = process.env.TEST_FULL_SIZE && commit === releases.at(-1);
    for (const { owner, admin, relay } of isFullSize ? all : some) {
      const title = `owner: ${owner.name}, admin: ${admin.name}, at ${relay.name}`;
      await t.test(title, (st) => new Team(st, kinds, relay.program).run(owner, admin));
    }
  });
}
