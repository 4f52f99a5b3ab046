package main

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"time"
)

// A bucket is as much of an S3 service as a relay needs. It keeps its objects in memory, and delays each answer.
type bucket struct {
	delay   time.Duration
	objects sync.Map // from a key to its []byte
}

// startBucket runs a bucket until the trial ends, and returns its URL for --files.
func startBucket(t *trial, delay time.Duration) string {
	server := httptest.NewServer(&bucket{delay: delay})
	t.cleanup(server.Close)
	t.env = append(t.env, "AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=bench", "AWS_SESSION_TOKEN=")
	return "s3://files?region=us-east-1&endpoint=" + server.URL
}

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(b.delay)
	key := strings.TrimPrefix(r.URL.Path, "/files/")
	switch {
	case r.Method == http.MethodPut:
		content := make([]byte, max(r.ContentLength, 0))
		if _, err := io.ReadFull(r.Body, content); err == nil {
			b.objects.Store(key, content)
		}
	case r.Method == http.MethodPost:
		b.delete(w, r)
	case r.URL.Query().Has("list-type"):
		b.list(w, r.URL.Query().Get("prefix"))
	default:
		b.get(w, r, key)
	}
}

func (b *bucket) get(w http.ResponseWriter, r *http.Request, key string) {
	content, ok := b.objects.Load(key)
	if !ok {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "<Error><Code>NoSuchKey</Code></Error>")
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Now(), bytes.NewReader(content.([]byte)))
}

func (b *bucket) list(w http.ResponseWriter, prefix string) {
	fmt.Fprint(w, "<ListBucketResult>")
	for key, content := range b.objects.Range {
		if strings.HasPrefix(key.(string), prefix) {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(content.([]byte)))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

func (b *bucket) delete(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Keys []string `xml:"Object>Key"`
	}
	if err := xml.NewDecoder(r.Body).Decode(&request); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	for _, key := range request.Keys {
		b.objects.Delete(key)
	}
	fmt.Fprint(w, "<DeleteResult/>")
}
