package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestTestsUsing(t *testing.T) {
	const tests = `package p
		func TestA(t *testing.T) { helper() }
		func TestB(t *testing.T) { newRig().fill() }
		func FuzzC(f *testing.F) { print(size) }`
	all := []string{"FuzzC", "TestA", "TestB"}
	for _, c := range []struct {
		name, source string
		want         []string
	}{
		{"benchmark", "package p; func BenchmarkD(b *testing.B) { print(race.Enabled) }", nil},
		{"test", "package p; func TestD(t *testing.T) { print(race.Enabled) }", []string{"TestD"}},
		{"helpers", "package p; func helper() { inner() }; func inner() { print(race.Enabled); helper() }", []string{"TestA"}},
		{"second name", "package p; func helper() { testenv.Seed(nil) }", []string{"TestA"}},
		{"other package", "package p; func helper() { key.Seed() }", nil},
		{"method", "package p; func (rig) fill() { print(race.Enabled) }", []string{"TestB"}},
		{"variable", "package p; var size = choose(race.Enabled)", []string{"FuzzC"}},
		{"TestMain", "package p; func TestMain(m *testing.M) { print(race.Enabled) }", all},
		{"init", "package p; func init() { print(race.Enabled) }", all},
		{"build constraint", "//go:build linux && !race\n\npackage p", all},
	} {
		dir := t.TempDir()
		for name, source := range map[string]string{"a_test.go": tests, "b_test.go": c.source} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(source), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got, err := testsUsing(dir, detector, "testenv.Seed")
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", c.name, got, err, c.want)
		}
	}
}
