// The texts of a relay's refusals that tell apart several causes with one code (spec native.md, "Reasons").
// Go has the same texts in package reason.

/**
 * What an error is about, if its code has several causes. Later versions may add values.
 *
 * - `token-expired`: the token was valid, and a new one is needed
 * - `banned`, `kicked`: the relay's operator has banned or disconnected the client
 * - `in-use`: the identity has a session, and the relay rejects a second login
 * - `invitation`: the relay does not accept an invitation link, or the guest whom it admitted; the message has the remedy
 * - `device-code`: the relay does not accept a device code, or not for this
 * - `applicant`: the client can only ask to join, until the maker of its link lets it in
 * - `relay-too-old`: the client has stopped, because the relay's operator has to upgrade it
 * - `client-too-old`: the client has stopped, because the relay is from a newer release; upgrade the SDK, or reload the page
 * - `no-logs`: the relay keeps no rosters or logs
 * - `read-only`: only the owner and the admins can write in the group, and this client is neither
 * - `loses-history`: the change of a group needs the option `acceptLoss`
 * - `several-links`: a text contains more than one link
 * - `card-expired`: the contact has probably been away for so long that its card has expired
 * - `deadline`: the deadline of a message has passed
 * - `not-sealed`: an incoming message was not handed over, because it is not sealed
 * - `legacy-recipient`: the relay says that the recipient uses MERK-BREP, which cannot open sealed messages
 * - `waiting`: messages wait until the relay accepts them, and none has failed
 * - `unreachable`: somebody was waiting with a pairing code, but no channel to them opened
 */
export type ErrorDetail =
  | 'token-expired' | 'banned' | 'kicked' | 'in-use' | 'invitation' | 'device-code' | 'applicant'
  | 'no-logs' | 'read-only' | 'loses-history' | 'several-links' | 'card-expired' | 'deadline' | 'not-sealed' | 'waiting'
  | 'unreachable' | 'relay-too-old' | 'client-too-old' | 'legacy-recipient';

export const readOnlyReason = 'only the owner and the admins can write in this group';

const denials = new Map<string, ErrorDetail>([
  ['banned by the operator', 'banned'],
  ['disconnected by the operator', 'kicked'],
  ['address in use', 'in-use'],
  ['you can only ask to join until the maker of your invitation link has let you in', 'applicant'],
  ['a device code admits you only to link this device', 'device-code'],
  [readOnlyReason, 'read-only'],
]);

/** Returns the detail that a relay's reason stands for. */
export function detailOf(code: string, reason: string): ErrorDetail | undefined {
  if (code !== 'not-authenticated') return denials.get(reason);
  if (reason.startsWith('the invitation in this device code ')) return 'device-code';
  if (reason.startsWith('the invitation ')) return 'invitation';
  return reason.endsWith('has expired') ? 'token-expired' : undefined;
}

/** The reasons for timeouts and rate limits. Some come with the code of a refusal. */
export const temporaryReasons = new Map<string, 'timeout' | 'rate-limited'>([
  ['idle timeout', 'timeout'],
  ['message takes too long', 'timeout'],
  ['not ready in time', 'timeout'],
  ['rate limit exceeded', 'rate-limited'],
  ['too many control frames', 'rate-limited'],
  ['too many fragments', 'rate-limited'],
]);
