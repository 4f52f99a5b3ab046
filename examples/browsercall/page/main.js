import { Client, Identity } from '@sotto-relay/client';
import { CallError, Channels } from '@sotto-relay/client/channel';

const form = document.querySelector('form');
const output = document.querySelector('output');

const handlerKey = await (await fetch('/handler-key')).text();
const client = new Client({ url: `${location.origin}/brep`, identity: await Identity.generate() });
const channels = new Channels(client);
client.on('connected', () => (output.textContent = 'Connected.'));
client.on('disconnected', ({ error }) => (output.textContent = `Offline: ${error.message}`));
await client.connect();

form.addEventListener('submit', async (event) => {
  event.preventDefault();
  try {
    const response = await channels.call(handlerKey, 'greet', form.elements.name.value, { timeout: 10_000 });
    output.textContent = new TextDecoder().decode(response);
  } catch (err) {
    const remote = err instanceof CallError && err.outcome === 'remote-error';
    output.textContent = remote ? `The handler says: ${err.remoteMessage}` : `The call failed: ${err.message}`;
  }
});
form.querySelector('button').disabled = false;
