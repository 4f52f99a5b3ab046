// Pairing: a channel between two parties who share a short code (docs/spec/pairing.md).

export { type Code, parseCode } from './code.js';
export { type Contact, exchangeContacts } from './contact.js';
export {
  devicePurpose, type Offer, offerIdentity, type OfferOptions, receiveIdentity, type ReceiveOptions, UnconfirmedError,
} from './device.js';
export { PurposeError } from './exchange.js';
export type { Confirm, Question } from './handover.js';
export { type Invitation, invite, type InviteOptions, join, type JoinOptions, type PairingOptions } from './meeting.js';
