package putretry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

var (
	failure = inbox.Result{Err: errors.New("connection reset")}
	success = inbox.Result{Seq: 1}
)

// A rig is a store whose answers the test gives, and the caller of a Repeater.
type rig struct {
	repeater *Repeater
	atOnce   []inbox.Result // answers to the next puts, given before they return
	calls    string         // the data of all puts
	waiting  []func(inbox.Result)
	results  []inbox.Result
}

func (r *rig) Put(_ context.Context, e *inbox.Entry, _ inbox.Quota, done func(inbox.Result)) {
	r.calls += string(e.Data)
	if len(r.atOnce) == 0 {
		r.waiting = append(r.waiting, done)
		return
	}
	result := r.atOnce[0]
	r.atOnce = r.atOnce[1:]
	done(result)
}

// send puts an entry for each byte, which is its data and its ID.
func (r *rig) send(letters string) {
	for _, b := range []byte(letters) {
		e := &inbox.Entry{ID: inbox.ID{b}, Data: []byte{b}}
		r.repeater.Put(context.Background(), r, e, inbox.Quota{}, func(result inbox.Result) {
			r.results = append(r.results, result)
		})
		e.Data[0] = '?'
	}
}

func TestPut(t *testing.T) {
	type results = []inbox.Result
	full := inbox.Result{Err: inbox.ErrInboxFull}
	for name, test := range map[string]struct {
		letters, calls      string
		atOnce, later, want results
	}{
		"failure":      {letters: "ab", atOnce: results{failure, success, success}, calls: "aab", want: results{success, success}},
		"late failure": {letters: "ab", later: results{success, failure, success}, calls: "abb", want: results{success, success}},
		"took effect":  {letters: "a", later: results{failure, {Seq: 1, Repeat: true}}, calls: "aa", want: results{success}},
		"passed":       {letters: "ab", later: results{failure, success}, calls: "ab", want: results{failure, success}},
		"would pass":   {letters: "ab", later: results{failure, failure}, calls: "ab", want: results{failure, failure}},
		"refusal":      {letters: "a", atOnce: results{full}, calls: "a", want: results{full}},
		"no ID":        {letters: "\x00", atOnce: results{failure}, calls: "\x00", want: results{failure}},
		"outage": {
			letters: "abcd", atOnce: results{failure, failure, failure, success, failure, success},
			calls: "aabcdd", want: results{failure, failure, success, success},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &rig{repeater: New(func(error) {}), atOnce: test.atOnce}
				r.send(test.letters)
				for i, result := range test.later {
					r.waiting[i](result)
					synctest.Wait()
				}
				require.Equal(t, test.calls, r.calls)
				require.Equal(t, test.want, r.results)
			})
		})
	}
}
