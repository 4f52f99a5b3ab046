package brep

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
)

// call adds a number to a request, sends it, and returns the answer.
func (p *peer) call(request []byte) string {
	p.t.Helper()
	return p.ask(string(frame.AppendRequest(nil, 1, request)))
}

// whyUnavailable returns the relay's reason for lacking a feature, or "" if it offers the feature.
func (p *peer) whyUnavailable(feature string) string {
	var c frame.Capabilities
	require.NoError(p.t, json.Unmarshal([]byte(p.call([]byte(`{"t":"capabilities"}`))), &c))
	reason := c.Unavailable[feature]
	require.Equal(p.t, reason == "", slices.Contains(c.Features, feature), "%s must be either offered or explained", feature)
	require.LessOrEqual(p.t, len(reason), 300, "clients would cut the reason")
	return reason
}

func TestUnavailableFeaturesNameTheRemedy(t *testing.T) {
	withFiles := func(r *rig) { r.server.Inbox, r.server.Files = inbox.NewMemory(nil), new(blob.Memory) }
	for _, c := range []struct {
		feature, remedy string
		set             func(*rig)
		request         string // whose refusal has the same reason
	}{
		{feature: "logs", remedy: "brep.Dialect.Logs", request: `{"t":"log_room"}`},
		{feature: "logs", remedy: "relay.Server.Inbox", set: func(r *rig) { r.Logs = true }, request: `{"t":"list_groups"}`},
		{feature: "delete", remedy: "the feature logs"},
		{feature: "files", remedy: "node.Config.Files"},
		{feature: "files", remedy: "NoFiles", set: func(r *rig) { withFiles(r); r.NoFiles = true }},
		{feature: "file-links", remedy: "the feature files", set: func(r *rig) { r.FileLinks = true }},
		{feature: "file-links", remedy: "--file-links", set: withFiles},
		{feature: "push", remedy: "node.Config.Push", request: `{"t":"put_push"}`},
		{feature: "mesh", remedy: "node.Config.Mesh", request: `{"t":"attach"}`},
		{feature: "durable", remedy: "--memory"},
	} {
		bubble(t, c.set, func(t *testing.T, r *rig) {
			p := r.extended(1)[0]
			assert.Contains(t, p.whyUnavailable(c.feature), c.remedy)
			if c.request != "" {
				refusal := p.call([]byte(c.request))
				denied(t, frame.CodeUnknownVerb, refusal)
				assert.Contains(t, refusal, c.remedy)
			}
		})
	}
}

func TestRelayWithoutLogsStartsNoNotices(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		answer := r.extended(1)[0].call([]byte(`{"t":"capabilities"}`))
		assert.Contains(t, answer, `"features"`)
		assert.Contains(t, answer, `"delete":"it needs the feature logs"`)
		assert.Nil(t, r.session(0).optional)
	})
}
