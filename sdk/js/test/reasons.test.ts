import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SottoError } from '../src/errors.js';
import { groupError, noLogsError } from '../src/groups/machine/errors.js';
import { refusal } from '../src/session/refusal.js';
import { closeError } from '../src/session/sessionend.js';

const applicant = 'you can only ask to join until the maker of your invitation link has let you in';

test('errors have a detail where their code has several causes', () => {
  const cases = [
    [refusal('not-authenticated', 'the token has expired'), 'token-expired'],
    [refusal('not-authenticated', 'the invitation link has expired; ask for a new one'), 'invitation'],
    [refusal('not-authenticated', 'the invitation in this device code is unknown or has ended'), 'device-code'],
    [refusal('denied', applicant), 'applicant'],
    [refusal('denied', 'the offer has expired'), undefined],
    [closeError(1008, 'banned by the operator'), 'banned'],
    [new SottoError('denied', 'banned by the operator'), undefined], // not from the relay
    [noLogsError(undefined), 'no-logs'],
    [noLogsError(applicant), 'applicant'],
    [groupError('losesLogs'), 'loses-history'],
    [groupError('noKey'), undefined],
  ] as const;
  for (const [error, detail] of cases) assert.equal(error.detail, detail, error.message);
});
