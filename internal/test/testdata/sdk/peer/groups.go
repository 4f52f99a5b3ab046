package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// group runs a command on the client's only group, and describes the group.
func group(ctx context.Context, c *client.Client, command string) ([]byte, error) {
	verb, argument, _ := strings.Cut(command, " ")
	if verb == "create" {
		must(c.NewGroup(ctx))
	}
	if verb == "join" {
		if _, err := must(c.JoinGroup(ctx, must(client.ParseLink(argument)), "Zoë")).Wait(ctx); err != nil {
			return nil, err
		}
	}
	if len(c.Groups()) == 0 {
		return []byte("none"), nil
	}
	g := c.Groups()[0]
	var err error
	switch verb {
	case "add":
		err = g.Add(ctx, must(crypto.ParsePublicKey(argument)))
	case "remove":
		err = g.Remove(ctx, must(crypto.ParsePublicKey(argument)))
	case "admin":
		err = g.SetAdmins(ctx, must(crypto.ParsePublicKey(argument)))
	case "link":
		return []byte(must(g.NewLink(ctx, client.LinkOptions{Name: argument})).URL()), nil
	case "links":
		var states []string
		for _, l := range must(g.Links(ctx)) {
			states = append(states, fmt.Sprintf("%s used %d, open %t", l.Name, l.Used, l.Err == nil))
		}
		slices.Sort(states)
		return []byte(strings.Join(states, "; ")), nil
	case "leave":
		err = g.Leave(ctx)
	}
	epoch, _ := g.Epoch()
	return fmt.Appendf(nil, "epoch %d, %d members, admins %v", epoch, len(g.Members()), g.Admins()), err
}
