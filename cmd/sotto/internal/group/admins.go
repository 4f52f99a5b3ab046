package group

import (
	"context"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// SetAdmin makes a member an admin, or an ordinary member again.
func SetAdmin(ctx context.Context, o *Options, member string, isAdmin bool) error {
	return o.run(ctx, func(ctx context.Context, s *session) error {
		err := s.open(ctx)
		if err != nil {
			return err
		}
		if s.group.Owner() != s.client.Key() {
			return fmt.Errorf("only the group's owner can appoint and demote admins; "+
				"sotto group members %s shows who that is", s.name())
		}
		key, err := s.choose(member, "a member other than the owner", s.group.Members())
		if err != nil {
			return err
		}
		admins := s.group.Admins()
		if slices.Contains(admins, key) != isAdmin {
			admins = slices.DeleteFunc(admins, func(admin crypto.PublicKey) bool { return admin == key })
			if isAdmin {
				admins = append(admins, key)
			}
			err = s.group.SetAdmins(ctx, admins...)
			if err != nil {
				return err
			}
		}
		return s.printMember(key, "", roleOf(s.group, key))
	})
}
