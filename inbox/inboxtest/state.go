package inboxtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sotto-relay/sotto/inbox"
)

// A stateRig is a state store under test.
type stateRig struct {
	*testing.T
	s inbox.State
	o *Options
}

var stateCases = []struct {
	name string
	run  func(*stateRig)
}{
	{"values", (*stateRig).values},
	{"names", (*stateRig).names},
	{"range", (*stateRig).ranges},
	{"changes while ranging", (*stateRig).changing},
	{"contexts and close", (*stateRig).ends},
	{"reopen", (*stateRig).reopens},
	{"concurrent", (*stateRig).concurrent},
	{"random operations", (*stateRig).random},
	{"Gauge", (*stateRig).gauge},
}

func (r *stateRig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *stateRig) put(bucket, key, value string) {
	r.Helper()
	r.check(r.s.Put(ctx, bucket, key, []byte(value)))
}

func (r *stateRig) get(bucket, key, want string) {
	r.Helper()
	v, ok, err := r.s.Get(ctx, bucket, key)
	r.check(err)
	equal(r, "there", ok, true)
	equal(r, "value", string(v), want)
}

func (r *stateRig) missing(bucket, key string) {
	r.Helper()
	v, ok, err := r.s.Get(ctx, bucket, key)
	r.check(err)
	if ok || len(v) != 0 {
		r.Fatalf("got %q, %t, want nothing", v, ok)
	}
}

func (r *stateRig) list(bucket, from string) (keys []string) {
	r.Helper()
	for it, err := range r.s.Range(ctx, bucket, from) {
		if err != nil {
			r.Fatal(err)
		}
		if len(keys) == maxListed {
			r.Fatal("Range yields more items than were put")
		}
		keys = append(keys, it.Key)
	}
	return keys
}

func (r *stateRig) same(got, want []string) {
	r.Helper()
	if !slices.Equal(got, want) {
		r.Fatalf("got keys %q, want %q", got, want)
	}
}

func (r *stateRig) values() {
	r.missing("b", "k")
	r.check(r.s.Delete(ctx, "b", "k"))
	v := []byte("value")
	r.check(r.s.Put(ctx, "b", "k", v))
	v[0] = 'X'
	r.get("b", "k", "value")
	got, _, err := r.s.Get(ctx, "b", "k")
	r.check(err)
	got[0] = 'X'
	r.get("b", "k", "value")
	for it, err := range r.s.Range(ctx, "b", "") {
		r.check(err)
		clear(it.Value)
		break
	}
	r.get("b", "k", "value")
	r.put("b", "k", "")
	r.get("b", "k", "")
	r.check(r.s.Put(ctx, "b", "k", nil))
	r.get("b", "k", "")
	large := strings.Repeat("large", 220_000)
	r.put("b", "k", large)
	r.get("b", "k", large)
	r.missing("c", "k")
	r.check(r.s.Delete(ctx, "b", "k"))
	r.missing("b", "k")
}

// names uses buckets and keys that a careless key encoding mixes up.
func (r *stateRig) names() {
	names := []string{"", "\x00", "\x00\x00", "a", "a\x00", "a\x00\x01", "a/b", "aa", "b", "\xff", "\xff\xff",
		strings.Repeat("n", 300), strings.Repeat("\xff", 300)}
	slices.Sort(names)
	for _, b := range names {
		for _, k := range names {
			r.put(b, k, b+"|"+k)
		}
	}
	for _, b := range names {
		r.same(r.list(b, ""), names)
		for _, k := range names {
			r.get(b, k, b+"|"+k)
		}
	}
	r.check(r.s.Delete(ctx, "a", "\x00"))
	r.missing("a", "\x00")
	r.get("a\x00", "", "a\x00|")
}

func (r *stateRig) ranges() {
	var keys []string
	for i := range 300 {
		keys = append(keys, fmt.Sprintf("%03d", i))
		r.put("b", fmt.Sprintf("%03d", (i*7)%300), "v")
	}
	r.same(r.list("b", ""), keys)
	r.same(r.list("b", "100"), keys[100:])
	r.same(r.list("b", "100\x00"), keys[101:])
	r.same(r.list("b", "0995"), keys[100:])
	r.same(r.list("b", "299\xff"), nil)
	r.same(r.list("nothing", ""), nil)
	for range r.s.Range(ctx, "b", "") {
		break
	}
	for _, k := range keys {
		r.check(r.s.Delete(ctx, "b", k))
	}
	r.same(r.list("b", ""), nil)
}

// changing deletes each original item that it sees, and puts a new one before or after all others. Range may yield
// the later ones or not.
func (r *stateRig) changing() {
	var want, got []string
	for i := range 300 {
		want = append(want, fmt.Sprintf("m%03d", i))
		r.put("b", want[i], "original")
	}
	last := ""
	for it, err := range r.s.Range(ctx, "b", "") {
		r.check(err)
		if it.Key <= last {
			r.Fatalf("key %q after %q", it.Key, last)
		}
		last = it.Key
		switch {
		case slices.Contains(want, it.Key):
			got = append(got, it.Key)
			r.check(r.s.Delete(ctx, "b", it.Key))
			r.put("b", []string{"a", "z"}[len(got)%2]+it.Key, "new")
		case !strings.HasPrefix(it.Key, "z") || !slices.Contains(got, it.Key[1:]):
			r.Fatalf("Range has yielded the key %q, which was never put", it.Key)
		}
	}
	r.same(got, want)
}

// callAll calls every method but Close for a bucket without items, and returns the errors.
func (r *stateRig) callAll(ctx context.Context) map[string]error {
	errs := map[string]error{"Range": nil}
	for _, errs["Range"] = range r.s.Range(ctx, "other", "") {
		break
	}
	_, _, errs["Get"] = r.s.Get(ctx, "other", "k")
	errs["Put"] = r.s.Put(ctx, "other", "k", nil)
	errs["Delete"] = r.s.Delete(ctx, "other", "k")
	return errs
}

// ends allows a call to ignore an ended context, but not to hide that it has stopped early.
func (r *stateRig) ends() {
	r.put("b", "k", "v")
	r.put("b", "l", "v")
	running, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, what := range []string{"that ends in the loop", "that has ended"} {
		var errs []error
		for _, err := range r.s.Range(running, "b", "") {
			errs = append(errs, err)
			if len(errs) > 3 {
				r.Fatalf("Range with a context %s does not end", what)
			}
			cancel()
		}
		complete := slices.Equal(errs, []error{nil, nil})
		if !complete && (len(errs) == 0 || !errors.Is(errs[len(errs)-1], context.Canceled)) {
			r.Fatalf("Range with a context %s has yielded neither both items nor the context's error: %v", what, errs)
		}
	}
	for name, err := range r.callAll(running) {
		if err != nil && !errors.Is(err, context.Canceled) {
			r.Fatalf("%s with a context that has ended: %v", name, err)
		}
	}
	r.check(r.s.Close())
	r.check(r.s.Close())
	for name, err := range r.callAll(ctx) {
		if !errors.Is(err, inbox.ErrClosed) {
			r.Fatalf("%s after Close: got error %v, want %v", name, err, inbox.ErrClosed)
		}
	}
}

func (r *stateRig) gauge() {
	gauge, ok := r.s.(inbox.Gauge)
	if !ok {
		r.Skip("the State is no inbox.Gauge: " + withoutGauge)
	}
	checkGauge(r, gauge, func(value []byte) { r.check(r.s.Put(ctx, "b", "k", value)) })
}

func (r *stateRig) reopens() {
	if r.o.ReopenState == nil {
		r.Skip("Options.ReopenState is nil, so persistence is not tested")
	}
	r.put("b", "k", "v")
	r.put("b", "k", "w")
	r.put("b", "gone", "v")
	r.check(r.s.Delete(ctx, "b", "gone"))
	r.s = r.o.ReopenState(r.T, r.s)
	r.get("b", "k", "w")
	r.missing("b", "gone")
	r.same(r.list("b", ""), []string{"k"})
}

func (r *stateRig) concurrent() {
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			mine := fmt.Sprint(i)
			for j := range 100 {
				err := errors.Join(
					r.s.Put(ctx, "shared", mine+fmt.Sprintf(" %02d", j), []byte(mine)),
					r.s.Put(ctx, mine, "k", []byte(mine)),
					r.s.Put(ctx, "one", "k", bytes.Repeat([]byte(mine), 100)),
				)
				v, ok, errGet := r.s.Get(ctx, "one", "k")
				if !ok || len(v) != 100 || len(bytes.Trim(v, string(v[:1]))) != 0 {
					r.Errorf("a torn value: %q", v)
				}
				if err := errors.Join(err, errGet, r.s.Delete(ctx, mine, "k")); err != nil {
					r.Error(err)
				}
				last := mine
				for it, err := range r.s.Range(ctx, "shared", mine) {
					if err != nil || it.Key <= last {
						r.Errorf("item %+v after %q: %v", it, last, err)
						return
					}
					last = it.Key
				}
			}
		})
	}
	wg.Wait()
	equal(r, "keys", len(r.list("shared", "")), 800)
}

func (r *stateRig) random() {
	rnd := r.o.rand(r.T)
	model := make(map[string]string)
	span := 1500
	for i := range 6000 {
		if i == 3000 {
			span = 100 // and most deletions hit
		}
		key := fmt.Sprint(rnd.IntN(span))
		switch n := rnd.IntN(100); {
		case n < 55:
			value := fmt.Sprint(i)
			r.put("b", key, value)
			model[key] = value
		case n < 70 || span == 100:
			r.check(r.s.Delete(ctx, "b", key))
			delete(model, key)
		case n < 99:
			v, ok, err := r.s.Get(ctx, "b", key)
			r.check(err)
			want, there := model[key]
			equal(r, "there", ok, there)
			equal(r, "value", string(v), want)
		default:
			var want []string
			for _, k := range slices.Sorted(maps.Keys(model)) {
				if k >= key {
					want = append(want, k)
				}
			}
			r.same(r.list("b", key), want)
		}
	}
	r.same(r.list("b", ""), slices.Sorted(maps.Keys(model)))
}
