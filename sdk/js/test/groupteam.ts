// A hosted group whose clients can be closed and started again, for the tests of notices, leaving and lost keys.

import { type Client, type ClientOptions, type Group, Identity } from '../src/index.js';
import { collect, Disk } from './helpers.js';
import { newClient, type Relay, until } from './relay.js';

type Options = Partial<ClientOptions>;

/** One session of an identity. */
export interface Mate {
  client: Client;
  key: string;
  /** The present handle for the team's group. */
  readonly group: Group;
  errors: Error[];
  /** Starts another session with the same options, except for these. */
  again(options?: Options): Promise<Mate>;
}

export class Team {
  owner!: Mate;
  admin!: Mate;
  private name = '';

  private constructor(private readonly relay: Relay) {}

  static async start(relay: Relay): Promise<Team> {
    const team = new Team(relay);
    team.owner = await team.stranger();
    team.name = (await team.owner.client.createGroup()).name;
    team.admin = await team.member();
    await team.owner.client.setAdmins(team.owner.group, [team.admin.key]);
    await until(() => team.admin.group.admins.length === 1);
    return team;
  }

  async stranger(given: Options = {}): Promise<Mate> {
    const options = { identity: await Identity.generate(), storage: new Disk(), acceptGroup: () => true, ...given };
    const client = await newClient(this.relay, options);
    const group = () => client.group(this.name);
    return {
      client, key: client.key, errors: collect(client, 'error'),
      again: (other) => this.stranger({ ...options, ...other }),
      get group() {
        return group();
      },
    };
  }

  async member(options: Options = {}): Promise<Mate> {
    const mate = await this.stranger(options);
    await this.owner.client.invite(this.owner.group, mate.key);
    await until(() => mate.group.members.includes(mate.key));
    return mate;
  }
}

/** Returns a copy of a storage, so that a second session learns nothing through the first. */
export async function copyOf({ client }: Mate): Promise<Disk> {
  const copy = new Disk();
  for (const [name, value] of await client.logPort.storage.list('')) await copy.set(name, value);
  return copy;
}

/** Subscribes to a topic of the group, and returns a list that grows with each text. */
export async function listen({ client, group }: Mate, topic: string): Promise<string[]> {
  const heard: string[] = [];
  await client.topics(group).subscribe(topic, (p) => heard.push(p.text));
  return heard;
}

export function say({ client, group }: Mate, topic: string, text: string): Promise<void> {
  return client.topics(group).publish(topic, text);
}
