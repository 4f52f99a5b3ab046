//go:build long || medium

package compat

import (
	"context"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/transport"
)

// TestReleasedHostedGroup opens what testdata/hosted_test.go wrote.
func TestReleasedHostedGroup(t *testing.T) {
	testenv.Long(t)
	for _, commit := range WithLogs {
		for _, dir := range []string{"relay", "backup/store"} {
			t.Run(commit+"/"+dir, func(t *testing.T) {
				unpack(t, commit)
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(time.Until(written) + time.Hour)
					r := newRig(t, dir, mesh.Config{Identity: relayID, Admission: mesh.Open{}})
					r.brep.Logs = true
					checkHostedGroup(t, r, commit)
				})
			})
		}
	}
}

func checkHostedGroup(t *testing.T, r *rig, commit string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	owner, admin, member, removed := identity(10), identity(11), identity(12), identity(13)
	id := crypto.GroupID(must(os.ReadFile("hosted")))
	for _, who := range []*crypto.Identity{owner, admin, member} {
		rows := r.listGroups(who)
		require.Len(t, rows, 1)
		want := logs.GroupRow{Owner: owner.Public(), ID: id, Roster: rows[0].Roster, Used: true}
		if commit == "a673ede" && who != owner {
			// That release did not record who has used a group, so the row is the key's first invitation.
			want.Used = false
			want.Rank = 1
		}
		assert.Equal(t, want, rows[0])
	}
	assert.Empty(t, r.listGroups(removed))

	state := openStore(t, "members").State()
	open := func(who *crypto.Identity) *client.Group {
		return r.client(client.Config{Identity: who, Store: state}).Group(owner.Public(), id)
	}
	var cursor history.Cursor
	require.NoError(t, cursor.UnmarshalText(must(os.ReadFile("cursor"))))
	var groups []*client.Group
	for _, who := range []*crypto.Identity{member, admin, owner} {
		g := open(who)
		assert.ElementsMatch(t, []crypto.PublicKey{admin.Public(), member.Public()}, g.Members())
		assert.Equal(t, []crypto.PublicKey{admin.Public()}, g.Admins())
		assert.Equal(t, []string{"first", "before the removal", "after the removal"}, readChat(ctx, t, g, history.Cursor{}))
		groups = append(groups, g)
	}
	assert.ErrorIs(t, open(removed).Err(), client.ErrRemoved)

	// The admin can still change the group, and the owner follows it into the new epoch.
	require.NoError(t, groups[1].Remove(ctx, member.Public()))
	require.NoError(t, must(history.Open(ctx, groups[1], "chat", nil)).Append(ctx, []byte("new")))
	assert.Equal(t, []string{"after the removal", "new"}, readChat(ctx, t, groups[2], cursor))
}

func readChat(ctx context.Context, t *testing.T, g *client.Group, from history.Cursor) (items []string) {
	for e, err := range must(history.Open(ctx, g, "chat", nil)).Read(ctx, from) {
		require.NoError(t, err)
		assert.False(t, e.Gap)
		for _, item := range e.Items {
			items = append(items, string(item))
		}
		if e.CaughtUp {
			break
		}
	}
	return items
}

func (r *rig) listGroups(id *crypto.Identity) []logs.GroupRow {
	return listGroups(r.t, r.server.Dial(r.brep), id)
}

// listGroups logs in on conn, and returns the first page of the key's groups.
func listGroups(t *testing.T, conn transport.Conn, id *crypto.Identity) []logs.GroupRow {
	answer := ask(t, conn, &brepclient.ClientOptions{Identity: id}, logs.GroupsRequest(""))
	rows, _, err := logs.DecodeGroups(answer)
	return must(rows, err)
}

// ask logs in, sends one request, and returns the relay's answer.
func ask(t *testing.T, conn transport.Conn, login *brepclient.ClientOptions, body []byte) []byte {
	c := must(brepclient.Connect(t.Context(), conn, login))
	defer c.Close()
	request := frame.Brep{Type: frame.TypeRequest, Sender: login.Identity.Public(), Payload: frame.AppendRequest(nil, 1, body)}
	require.NoError(t, c.Send(t.Context(), &request))
	for {
		if f := must(c.Receive()); f.Type == frame.TypeResponse {
			return slices.Clone(f.Payload)
		}
	}
}
