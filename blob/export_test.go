package blob

// OnSync makes d call f instead of syncing a directory.
func (d *Dir) OnSync(f func(dir string) error) { d.syncDir = f }
