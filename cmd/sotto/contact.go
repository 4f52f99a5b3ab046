package main

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/contact"
)

func contactCommand() *cli.Command {
	add := cli.Example{Comment: "Give the name bob to the user whose address is $KEY.", Line: `sotto contact add bob "$KEY"`}
	list := cli.Example{Comment: "Show your contacts.", Line: "sotto contact list"}
	return &cli.Command{
		Name:     "contact",
		Aliases:  []string{"contacts"},
		Summary:  "list, add and remove the names of other users",
		Examples: []cli.Example{list, add},
		Description: "Commands take the name of a contact in place of an address, ignoring case, and show it\n" +
			"with what that user sends. sotto pair adds a contact by a short code.\n\n" +
			"You may edit the file, which is sotto/contacts in the user's configuration directory.",
		Flags: []cli.Flag{
			cli.Bool("json", "print JSON, one value per line"),
			identityFlag("accepted, but every identity `FILE` has the same contacts").NoEnv().Rare(),
		},
		Action: cli.Do(parseContactList, contact.List),
		Commands: []*cli.Command{{
			Name: "list", Aliases: []string{"ls"}, Summary: "list the contacts, with their addresses and relays",
			Examples: []cli.Example{list},
			Action:   cli.Do(parseContactList, contact.List),
		}, {
			Name: "add", Summary: "give a name to an address or a pairing string", ArgsUsage: "NAME KEY",
			Examples:    []cli.Example{add},
			Description: "With a pairing string or link as KEY, the name also stands for that user's relay.",
			Action:      cli.Do(parseContactAdd, contact.Add),
		}, {
			Name: "remove", Aliases: []string{"rm"}, Summary: "remove a contact", ArgsUsage: "NAME",
			Examples: []cli.Example{{Comment: "Forget the name bob.", Line: "sotto contact remove bob"}},
			Action:   cli.Do(parseContactRemove, contact.Remove),
		}},
	}
}

func contactNames(con *console.Console) (names []string) {
	all, _ := (&account.Book{Console: con}).All() // completion has no place for errors
	for _, c := range all {
		names = append(names, c.Name)
	}
	return names
}

func contactOptions(cmd *cli.Context) *contact.Options {
	return &contact.Options{Book: book(cmd), JSON: cmd.Bool("json")}
}

func parseContactList(cmd *cli.Context) (*contact.Options, error) {
	if cmd.Args().Present() {
		return nil, errors.New("contact list takes no arguments")
	}
	return contactOptions(cmd), nil
}

func parseContactAdd(cmd *cli.Context) (_ *contact.Options, err error) {
	if cmd.NArg() != 2 {
		return nil, errors.New("contact add requires two arguments, NAME and KEY; put a name with spaces in quotes")
	}
	o := contactOptions(cmd)
	if o.Contact.Name, err = account.ParseName(cmd.Args().First()); err != nil {
		return nil, fmt.Errorf("NAME, which comes before KEY: %w", err)
	}
	account.WarnOfChange(cmd.Console, cmd.Args().First(), o.Contact.Name)
	key, err := o.Book.Resolve(cmd.Args().Get(1))
	if err != nil {
		return nil, fmt.Errorf("KEY: %w", err)
	}
	o.Contact.Key, o.Contact.Pairing = key.Key, key.Pairing
	return o, nil
}

func parseContactRemove(cmd *cli.Context) (_ *contact.Options, err error) {
	if cmd.NArg() != 1 {
		return nil, errors.New("contact remove requires one argument, NAME; put a name with spaces in quotes")
	}
	o := contactOptions(cmd)
	if o.Contact.Name, err = account.ParseName(cmd.Args().First()); err != nil {
		return nil, fmt.Errorf("NAME: %w", err)
	}
	return o, nil
}
