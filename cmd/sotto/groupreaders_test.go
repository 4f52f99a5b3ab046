//go:build long || medium

package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestReadOnlyGroup(t *testing.T) {
	testenv.Long(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		const refusal = "you are a reader; the owner can change that with sotto group promote"
		ann.succeeds("group", "create", "team", "--read-only", "--as", "Ann")
		ann.succeeds("post", "team", "-m", "news")
		invite, link := ann.inviteAndWait()
		assert.Equal(t, "team: reader\n", bob.succeeds("group", "join", link, "--as", "Bob").out)
		invite.exits(0)
		assert.Contains(t, bob.succeeds("group", "list", "--json").out, `"status":"reader"`)
		assert.Contains(t, ann.succeeds("group", "members", "team").out, `"Bob": reader`)
		assert.Contains(t, bob.succeeds("read", "team").out, `"Ann": news`)
		assert.Contains(t, bob.fails("post", "team", "-m", "no").errOut, refusal)
		assert.Contains(t, bob.fails("post", "team", fileWith(t, "no")).errOut, refusal)
		assert.Equal(t, "not posted: a\n    b\n", bob.start("a\nb\n", "post", "team", "-m", "-").exits(cli.ExitFailed).out)
		assert.Contains(t, bob.fails("group", "invite", "team").errOut, "only the group's owner and admins")
		assert.Contains(t, bob.fails("group", "rename", "team", "mine").errOut, "only the group's owner")

		for _, refused := range []string{"short", strings.Repeat("long", 10_000)} {
			ann.succeeds("group", "promote", "team", bob.address)
			in, typed := io.Pipe()
			defer typed.Close()
			post := startDialing(t.Context(), t, bob.dial, in, environment{"SOTTO_IDENTITY": bob.identity}, "post", "team", "--json")
			fmt.Fprintln(typed, "mine")
			post.wants(&post.out, "stored")
			assert.Contains(t, ann.succeeds("read", "team").out, `"Bob": mine`)
			assert.Contains(t, ann.succeeds("group", "demote", "team", bob.address).out, ": reader")
			fmt.Fprintln(typed, refused)
			assert.Regexp(t, "^sotto: after 1 stored messages: .*"+refusal, post.exits(cli.ExitFailed).errOut)
			assert.Equal(t, 1, strings.Count(post.out.String(), `{"status":"refused","text":"`+refused+`"}`))
		}
		assert.Contains(t, ann.succeeds("read", "team", "--last", "1").out, `"Bob" [not a writer]: mine`)
		id := strings.Fields(bob.succeeds("group", "posts", "team", "--last", "1").out)[0]
		assert.Contains(t, bob.fails("group", "delete", "team", id).errOut, refusal)
		ann.succeeds("group", "remove", "team", bob.address)
		assert.Contains(t, ann.succeeds("read", "team", "--last", "1").out, `"Bob" [former member]: mine`)
	})
}

func TestReaderLeavesOneOfTwoGroups(t *testing.T) {
	testenv.Long(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		for _, name := range []string{"news", "sport"} {
			ann.succeeds("group", "create", name, "--read-only")
			invite := ann.start("", "group", "invite", name, "--wait", "--page", "https://chat.example/")
			invite.wants(&invite.out, `\n`)
			bob.succeeds("group", "join", invite.out.String())
			invite.exits(0)
		}
		laptop := bob.otherDevice()
		assert.Equal(t, "news: reader\nsport: reader\n", laptop.succeeds("group", "list").out)
		bob.succeeds("group", "leave", "sport")
		ann.succeeds("post", "news", "-m", "still here")
		for _, device := range []*user{bob, laptop} {
			assert.Contains(t, device.succeeds("read", "news").out, "still here")
			device.fails("read", "sport")
		}
	})
}
