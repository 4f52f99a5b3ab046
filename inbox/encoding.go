package inbox

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The sample is an entry with known data, which a store has once it has been used with Hooks.Encode. Its name is
// shorter than that of any log. In the realm of logs, it counts as nobody's message, and errors of Decode are not skipped.
var sampleAddress = Address{Realm: logRealm, Name: "encoding"}

const sampleData = "sotto sample of the store's encoding, version 1"

var errOtherEncoding = errors.New("inbox: this store was written with other hooks; " +
	"wrap it with the Decode, and the key, that match its earlier Encode")

// CheckEncoding fails if s was last used with a [Hooks.Encode] that its present Decode does not reverse, for example
// because a key is wrong or the wrapper is missing. Using such a store would leave it with entries in two encodings.
// node.New calls it; a program without a node should do so before it serves.
//
// If s is a result of [Wrap] that encodes, CheckEncoding stores one small entry for its next call.
func CheckEncoding(ctx context.Context, s Store) error {
	isEncoded := encodes(s)
	for e, err := range s.Entries(ctx, sampleAddress, 0) {
		switch {
		case errors.Is(err, errDecode):
			return fmt.Errorf("%w: %w", errOtherEncoding, err)
		case err != nil && isEncoded:
			return fmt.Errorf("inbox: cannot check the store's encoding: %w", err)
		case err == nil && string(e.Data) != sampleData:
			return errOtherEncoding
		}
	}
	if !isEncoded {
		return nil
	}
	// Replacing the sample lets a program change its key or stop encoding, by way of a Decode that accepts both forms.
	done := make(chan error, 1)
	sample := &Entry{To: sampleAddress, From: sampleAddress, Data: []byte(sampleData), Stored: time.Now()}
	s.Put(ctx, sample, Quota{Messages: 1, DropOldest: true}, func(r Result) { done <- r.Err })
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil && !errors.Is(err, ErrStorageFull) { // a full store must still start, to be emptied
		return fmt.Errorf("inbox: cannot record the store's encoding: %w", err)
	}
	return nil
}

func encodes(s Store) bool {
	w, ok := s.(*wrapper)
	return ok && (w.hooks.Encode != nil || encodes(w.inner))
}
