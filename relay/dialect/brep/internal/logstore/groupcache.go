package logstore

import "container/list"

// A groupCache lists the groups that nobody uses, so that their rosters stay in memory up to a limit.
// keeper.mu guards it.
type groupCache struct {
	limit, bytes int
	groups       list.List // groups holds unusedGroup values, the longest unused first.
}

type unusedGroup struct {
	group *group
	cost  int // cost is what the group cost when it was listed.
}

func (c *groupCache) add(g *group) {
	cost := g.cost()
	g.unused, c.bytes = c.groups.PushBack(unusedGroup{g, cost}), c.bytes+cost
}

// remove does nothing if g is not listed.
func (c *groupCache) remove(g *group) {
	if g.unused != nil {
		c.bytes -= c.groups.Remove(g.unused).(unusedGroup).cost
		g.unused = nil
	}
}

// evict removes and returns a group if the cache is over its limit, and otherwise returns nil.
func (c *groupCache) evict() *group {
	if c.bytes <= c.limit {
		return nil
	}
	g := c.groups.Front().Value.(unusedGroup).group
	c.remove(g)
	return g
}
