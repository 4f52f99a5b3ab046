package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"strconv"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// putFile stores a file of the given size, whose bytes count modulo 251, and returns its reference with the token.
func putFile(ctx context.Context, c *client.Client, size string) ([]byte, error) {
	content := make([]byte, must(strconv.Atoi(size)))
	for i := range content {
		content[i] = byte(i % 251)
	}
	ref, err := files.Put(ctx, c, bytes.NewReader(content), &files.Options{Name: "é.jpg", Type: "image/jpeg"})
	return []byte(ref.StringWithToken()), err
}

// openFile returns the name, the type, the expiry and the SHA-256 of a stored file.
func openFile(ctx context.Context, c *client.Client, text string) ([]byte, error) {
	ref := must(files.ParseRef(text))
	f, err := files.Open(ctx, c, ref)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, f)
	return fmt.Appendf(nil, "%s %s %d %x", f.Name, f.Type, ref.Expires().UnixMilli(), hash.Sum(nil)), err
}
