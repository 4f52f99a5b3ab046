package probe

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

func (d *doctor) lacksLogs() bool {
	return d.capabilities == nil || !slices.Contains(d.capabilities.Features, logs.Feature)
}

// checkLogs asks whether logs can grow. It writes none, because a group's roster would stay for months.
func (d *doctor) checkLogs(ctx context.Context) (status, text, advice string) {
	var room logs.Room
	answer, err := d.sender.request(ctx, `{"t":"`+logs.RoomVerb+`"}`)
	if err == nil {
		err = json.Unmarshal(answer.Payload, &room)
	}
	const remedy = "see sotto admin logs list --by owner or --by source, or give the store more disk space, --limit store-bytes or store-messages"
	switch {
	case err != nil:
		return unanswered("say whether logs have room", err)
	case room.Relay == logs.Full:
		return statusFail, "the room for logs or the whole store is full, so new groups and posts are refused", remedy
	case room.Source == logs.Full:
		return statusFail, "this address has used up its share of the room for logs, so its new groups are refused",
			remedy + "; behind a reverse proxy, set --trusted-proxy"
	case room.Relay == logs.OnReserve:
		return statusWarn, "the room for logs is nearly full, so only small ones can grow", remedy
	case room.Source == logs.OnReserve:
		return statusWarn, "this address has used up its share of the room for logs, so it can add only to small ones",
			remedy + "; behind a reverse proxy, set --trusted-proxy"
	case len(room.Filling) > 0:
		text, advice = describeFilling(room.Filling)
		return statusWarn, text, advice
	}
	return statusOK, "the logs of groups have room" + keptFor("entries", d.capabilities.Limits.LogSeconds), ""
}

const storeRemedy = "add disk space, raise --limit store-bytes or store-messages, " +
	"or erase old unread letters; try sotto admin inbox purge all --before TIME --dry-run"

// describeFilling says what is nearly full, and what to do about it.
func describeFilling(resources []logs.Resource) (text, advice string) {
	var texts, remedies []string
	for _, resource := range resources {
		name, remedy := "the store", storeRemedy
		switch resource {
		case logs.LogRoom:
			name, remedy = "the room for logs", "see sotto admin logs list, and add disk space or raise --limit store-bytes"
		case logs.FileRoom:
			name, remedy = "the room for files", "see sotto admin files list, and add disk space or raise --limit file-store-bytes"
		case logs.OneChat:
			name, remedy = "a chat", "raise --limit log-entries and log-bytes, or the chat will drop its oldest entries"
		}
		texts, remedies = append(texts, name+" is nearly full"), append(remedies, remedy)
	}
	return strings.Join(texts, "; "), strings.Join(remedies, "; ")
}

// keptFor returns a clause with a lifetime, or "" if the relay has not reported it.
func keptFor(what string, seconds int64) string {
	if seconds <= 0 {
		return ""
	}
	return "; " + what + " are kept for " + input.FormatDuration(time.Duration(seconds)*time.Second)
}
