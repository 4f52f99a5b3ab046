package group

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/relay/client/chat"
)

// Small files are uploaded concurrently, since their upload time consists mostly of round trips.
const (
	smallFile     = 256 << 10
	uploadsAtOnce = 8
)

// countSmallFiles returns how many of the first paths can be uploaded together.
func countSmallFiles(paths []string) int {
	paths = paths[:min(len(paths), uploadsAtOnce)]
	for i, path := range paths {
		info, err := os.Stat(path)
		if path == "-" || err != nil || !info.Mode().IsRegular() || info.Size() > smallFile {
			return i
		}
	}
	return len(paths)
}

// postSmallFiles uploads files together, and posts them in order. After a file has failed, it posts no later file.
func (p *poster) postSmallFiles(ctx context.Context, paths []string) error {
	err := p.confirmAll(ctx) // see attach
	if err != nil {
		return err
	}
	uploaded := make([]*chat.File, len(paths))
	errs := make([]error, len(paths))
	inParallel(len(paths), func(i int) { uploaded[i], errs[i] = p.uploadPath(ctx, paths[i]) })
	for i, file := range uploaded {
		err := errs[i]
		if err == nil {
			err = p.post(ctx, "", file)
		}
		if err != nil {
			p.eraseUnposted(ctx, uploaded[i+1:])
			return err
		}
	}
	return nil
}

func (p *poster) uploadPath(ctx context.Context, path string) (*chat.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	file, err := p.upload(ctx, fileOptions(filepath.Base(path)), f)
	if err == nil {
		p.account.Watchdog.Reset()
	}
	return file, err
}

// eraseUnposted erases the uploads that are not nil, provided that this can be done quickly. They were never posted,
// so nobody else could ever find them.
func (p *poster) eraseUnposted(ctx context.Context, uploaded []*chat.File) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	inParallel(len(uploaded), func(i int) {
		if uploaded[i] != nil {
			_ = p.chat.EraseUpload(ctx, uploaded[i])
		}
	})
}
