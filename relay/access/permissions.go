package access

import (
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay"
)

var (
	errPermissions = unauthenticated(`the claim "sotto" must have only valid lists: ` +
		`publish, subscribe, rooms, games, blind, logs, files, recipients`)
	errUses       = unauthenticated(`the lists "logs" and "files" of the claim "sotto" may have only "read" and "write"`)
	errRecipients = unauthenticated(`"recipients" in the claim "sotto" must be a list of keys in 64 hexadecimal digits, ` +
		`or of "json:NAME"`)
)

// permissionLists returns the lists of the claim "sotto" by name, or nil if there is no such claim.
func permissionLists(claims object) (map[string][]string, error) {
	claim, present := claims["sotto"]
	if !present {
		for name := range claims {
			if strings.EqualFold(name, "sotto") { // ignoring it would lift its restrictions
				return nil, unauthenticated(`the name of the claim "sotto" must be in lower case`)
			}
		}
		return nil, nil
	}
	members, valid := claim.(map[string]any)
	if text, isText := claim.(string); isText { // some providers have no other type for custom claims
		members, _ = parseObject([]byte(text))
		valid = members != nil
	}
	if !valid && claim != nil {
		return nil, errPermissions
	}
	lists := make(map[string][]string)
	for name, member := range members {
		elements, isArray := member.([]any)
		if !isArray && member != nil {
			if name == "recipients" {
				return nil, errRecipients
			}
			return nil, errPermissions
		}
		lists[name] = nil
		for _, element := range elements {
			text, _ := element.(string)
			lists[name] = append(lists[name], text)
		}
	}
	return lists, nil
}

// restrict applies the claim "sotto" to a permit. It refuses unknown lists, which may be restrictions.
func restrict(permit *relay.Permit, claims object, denyUnlisted bool) error {
	lists, err := permissionLists(claims)
	if err != nil || lists == nil && !denyUnlisted {
		return err
	}
	isNoFilter := func(filter string) bool {
		return !pubsub.Limits{Bytes: len(filter), Levels: len(filter) + 1}.ValidFilter(filter)
	}
	restrictsGroups := denyUnlisted
	for name, list := range lists {
		var invalid bool
		switch name {
		case "publish", "subscribe":
			invalid = slices.ContainsFunc(list, isNoFilter)
		case "rooms", "games", "blind":
			invalid, restrictsGroups = slices.Contains(list, ""), true
		case "logs", "files":
			if slices.ContainsFunc(list, func(use string) bool { return use != "read" && use != "write" }) {
				return errUses
			}
			if read, write := slices.Contains(list, "read"), slices.Contains(list, "write"); name == "logs" {
				permit.Logs = &relay.LogPermissions{Read: read, Write: write}
			} else {
				permit.Files = &relay.FilePermissions{Read: read, Write: write}
			}
		case "recipients":
			permit.Recipients, err = parseRecipients(list)
			if err != nil {
				return err
			}
		default:
			invalid = true
		}
		if invalid {
			return errPermissions
		}
	}
	permit.Topics = &relay.TopicPermissions{Publish: lists["publish"], Subscribe: lists["subscribe"]}
	names := func(kind string) []string {
		if list, listed := lists[kind]; listed || denyUnlisted {
			return list
		}
		return []string{"#"}
	}
	if restrictsGroups {
		permit.Groups = &relay.GroupPermissions{Rooms: names("rooms"), Games: names("games"), BlindKeys: names("blind")}
	}
	return nil
}

// parseRecipients reads the list "recipients". Names need a prefix, so that a mistyped key cannot pass for one.
func parseRecipients(list []string) (*relay.RecipientPermissions, error) {
	allowed := new(relay.RecipientPermissions)
	for _, entry := range list {
		name, isName := strings.CutPrefix(entry, "json:")
		if isName && name != "" {
			allowed.Names = append(allowed.Names, name)
			continue
		}
		key, err := crypto.ParsePublicKey(strings.ToLower(entry))
		if err != nil {
			return nil, errRecipients
		}
		allowed.Keys = append(allowed.Keys, key)
	}
	return allowed, nil
}
