//go:build long || medium

package years

import (
	"context"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// The options of a letter follow from its number. They take no random numbers, which would change the steps of every seed.
func isMultiple(text string, n int) bool {
	number, _ := strconv.Atoi(text) // world.arrived reports an invalid one
	return number%n == 0
}

// submit sends a letter. Some get a deadline, and some are sent twice under one key.
func (d *device) submit(m *message) (client.Receipt, error) {
	ctx := d.world.ctx()
	content := client.Text(m.text)
	options := []client.SendOption{client.Until(client.Stored)}
	if isMultiple(m.text, 3) {
		m.deadline = m.sent.Add(36 * time.Hour)
		options = append(options, client.Deadline(m.deadline))
	}
	if isMultiple(m.text, 4) {
		options = append(options, client.IdempotencyKey(m.text))
		_, err := d.client.SendBatch(ctx, []client.Outgoing{{To: m.to.key(), Content: content, Options: options}})
		if err != nil {
			return client.Receipt{}, err
		}
	}
	return d.client.Send(ctx, m.to.key(), content, options...)
}

// readLetters runs until the client ends. Some letters need a second attempt.
func (d *device) readLetters(c *client.Client) error {
	handle := func(_ context.Context, letter *client.Letter) error {
		text := letter.Text()
		if isMultiple(text, 3) {
			d.world.check(time.Now().Before(letter.Deadline), "%v has got letter %s after its deadline", d, text)
		}
		if isMultiple(text, 5) && letter.Attempt == 1 {
			return client.RetryAfter(10 * time.Millisecond)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.letters = append(d.letters, text)
		return nil
	}
	if d.index%2 == 0 {
		return c.Handle(context.Background(), handle)
	}
	return c.Handle(context.Background(), handle, client.MayRepeat(10))
}
