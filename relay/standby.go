package relay

import "github.com/sotto-relay/sotto/relay/internal/standby"

// standbyRank returns the rank that a claim gives the session.
func (p *Port) standbyRank(c *Claim) standby.Rank {
	if s, ok := p.session.(standby.Session); ok && c.Secondary {
		return s.StandbyRank()
	}
	return standby.None
}

func (e *portEvents) RoleChanged(primary bool) (notice []byte) {
	return e.session.(standby.Session).RoleChanged(primary)
}
