// Requests and jobs with a subject and headers, which wait at the relay for their recipient (docs/spec/services.md).

export { CallError, type CallOutcome } from '../channel/callerror.js';
export { allow, allowAll } from '../channel/listener.js';
export { maxAnswer } from './answer.js';
export { type Headers, type OutgoingHeaders, parse, type Payload, type Request, type ServiceBody } from './envelope.js';
export { type Handler, type RequestOptions, Service, type ServiceOptions, type SubmitOptions } from './service.js';
