//go:build long || medium

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestReserve(t *testing.T) {
	t.Parallel()
	home(t)
	relay := runRelay(t, "--limit", "brep-inbox-messages=1")
	as := func() (run func(...string) result, address string) {
		file, address := person(t)
		return func(args ...string) result {
			return sottoIn(t, "", environment{"SOTTO_RELAY": relay.url, "SOTTO_IDENTITY": file}, args...)
		}, address
	}
	bob, bobAddress := as()
	friend, friendAddress := as()
	stranger, _ := as()
	require.Zero(t, stranger("send", bobAddress, "-m", "spam").code)
	assert.Contains(t, friend("send", bobAddress, "-m", "hello").errOut, "brep-inbox-messages")

	assert.Contains(t, bob("reserve", friendAddress).out, ": reserved\n")
	assert.NotZero(t, stranger("send", bobAddress, "-m", "spam").code)
	assert.Zero(t, friend("send", bobAddress, "-m", "hello").code)
	assert.Contains(t, bob("unreserve", "--json", friendAddress).out, `"status":"unreserved"`)
}
