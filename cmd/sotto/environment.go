package main

import "strings"

// variable returns the name of the environment variable of a flag.
func variable(flag string) string {
	return "SOTTO_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// lookupVariable returns the value of a flag's variable, unless the command has no use for the flag.
// Variables are exported for several commands at once, so such a value is not even checked.
func (p *program) lookupVariable(flag string) (string, bool) {
	value, ok := p.env(variable(flag))
	if !ok || p.isUnused(flag, value) {
		return "", false
	}
	return value, true
}

func (p *program) isUnused(flag, value string) bool {
	switch flag {
	case "port": // Kubernetes and Docker set tcp://HOST:PORT for a service named sotto
		return p.given["listen"] || strings.HasPrefix(value, "tcp://") || strings.HasPrefix(value, "udp://")
	case "listen":
		return p.given["port"]
	case "message":
		return p.given["lines"] || p.given["clear-retained"]
	case "known-relays":
		if p.given["relay-key"] {
			return true
		}
	}
	switch p.running {
	case "id":
		_, pairing := p.env(variable("pairing"))
		return !pairing && !p.given["pairing"] && flag != "identity" && flag != "json"
	case "bench":
		return p.given["local"] && (flag == "ca" || flag == "relay-key")
	case "recv":
		return p.given["follow"] && (flag == "idle" || flag == "timeout")
	}
	return false
}
