// The drivers of a client's groups. A group that is unknown or has ended has one only while that has work.

import { type Bytes, hex } from '../util/bytes.js';
import { Driver, type Surroundings } from './driver.js';
import type { GroupName } from './name.js';
import type { GroupTable } from './table.js';

export class Drivers {
  // Both by address.
  private readonly running = new Map<string, Driver>();
  private readonly ended = new Map<string, GroupName>();

  constructor(private readonly table: GroupTable, private readonly around: Surroundings) {}

  all(): Driver[] {
    return [...this.running.values()];
  }

  find(address: Bytes): Driver | undefined {
    return this.running.get(hex(address));
  }

  /** Returns the driver for an address, which may be a new one. */
  open(address: Bytes, name: GroupName | undefined): Driver {
    const driver = this.find(address) ?? new Driver(this.around, address);
    this.running.set(hex(address), driver);
    driver.name ??= name ?? this.ended.get(hex(address));
    return driver;
  }

  drop(driver: Driver): void {
    const { address, name } = driver;
    if (this.find(address) !== driver) return;
    this.running.delete(hex(address));
    if (name !== undefined && this.table.get(name) !== undefined) this.ended.set(hex(address), name);
  }
}
