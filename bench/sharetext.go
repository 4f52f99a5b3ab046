package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"
)

// fillWithLog fills m with the part of an access log that starts at an offset. A few clients and pages are frequent.
func (m message) fillWithLog(offset int64) {
	r := rand.New(rand.NewPCG(uint64(offset), 0))
	clients, pages := rand.NewZipf(r, 1.1, 5, 50_000), rand.NewZipf(r, 1.1, 5, 100_000)
	routes := []string{"GET /api/v1/products/%d", "GET /api/v1/users/%d/orders", "GET /static/images/%d.webp", "GET /search?q=%d&sort=price",
		"POST /api/v1/carts/%d/items", "PUT /api/v1/users/%d/settings", "DELETE /api/v1/sessions/%d"}
	now := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(offset) * 200 * time.Microsecond)
	for len(m) > 0 {
		now = now.Add(time.Duration(r.ExpFloat64() * float64(25*time.Millisecond)))
		level, status := "INFO", 200
		switch n := r.IntN(100); {
		case n < 1:
			level, status = "ERROR", 500
		case n < 6:
			level, status = "WARN", 404
		case n < 16:
			status = 304
		}
		ip, page := uint32(clients.Uint64()+1)*2654435761, pages.Uint64()
		request := fmt.Sprintf(routes[page%uint64(len(routes))], page)
		m = m[copy(m, fmt.Sprintf("%s %s client=%d.%d.%d.%d request=%q status=%d bytes=%d duration=%.1fms\n", now.Format("2006-01-02T15:04:05.000Z"),
			level, ip>>24, byte(ip>>16), byte(ip>>8), byte(ip), request, status, 200+page*7919%50_000, 30*r.ExpFloat64())):]
	}
}

// limitedShareTime measures the seconds for the text log, or for as many random bytes, at the relay's default limits.
func limitedShareTime(text bool) measurement {
	return func(t *trial) (sample, error) {
		if err := startSotto(t, "ws", ""); err != nil {
			return sample{}, err
		}
		s, err := source{1, t.shareText, text}.measureCopy(t, 1, func(dir string) (func() time.Duration, error) {
			x, err := offer(t, dir, thisHost{}, thisHost{})
			return func() time.Duration { return x.run() }, err
		})
		return sample{value: 1 / s.value}, err
	}
}

// gzippedPercent measures how well the text log can be compressed.
func gzippedPercent(t *trial) (sample, error) {
	dir, err := source{1, t.shareText, true}.create(t)
	if err != nil {
		return sample{}, err
	}
	text, readErr := os.ReadFile(filepath.Join(dir, "0"))
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // the level is valid
	_, err = w.Write(text)
	err = cmp.Or(readErr, err, w.Close())
	return sample{value: 100 * float64(out.Len()) / float64(len(text))}, err
}
