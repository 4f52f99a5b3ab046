import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Line } from '../src/util/line.js';

test('a Line agrees with an array after every sequence of four changes', () => {
  const values = [0, 1, 2];
  const changes = values.flatMap((value) => ['delete' as const, undefined, ...values].map((how) => ({ value, how })));
  for (let sequence = 0; sequence < changes.length ** 4; sequence++) {
    const line = new Line<number>();
    const array: number[] = [];
    for (let step = 0; step < 4; step++) {
      const { value, how } = changes[Math.floor(sequence / changes.length ** step) % changes.length]!;
      const isThere = array.includes(value);
      if (how === 'delete') {
        assert.equal(line.delete(value), isThere);
        if (isThere) array.splice(array.indexOf(value), 1);
        continue;
      }
      line.add(value, how);
      if (!isThere) array.splice(how !== undefined && array.includes(how) ? array.indexOf(how) : array.length, 0, value);
    }
    assert.deepEqual([[...line], line.size, line.first, line.last], [array, array.length, array[0], array.at(-1)]);
  }
});
