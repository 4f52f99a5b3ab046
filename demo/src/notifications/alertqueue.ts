// The alerts that the user has not dismissed, in the order in which they are shown.

import type { Alert } from '../util/problems.js';

/** The most urgent first. */
const kinds = ['storage', 'failure', 'notifications', 'clock', 'relay', 'unreadable', 'group', 'devices', 'file'] as const;

export type AlertKind = (typeof kinds)[number];

export interface QueuedAlert extends Alert {
  kind: AlertKind;
}

/** Strangers can cause alerts. Beyond this number, the oldest of a kind remain only in the log. */
const mostOfAKind = 20;

export class AlertQueue {
  private alerts: QueuedAlert[] = [];

  /** An alert takes the place of one with the same sentence. */
  add(alert: QueuedAlert): void {
    const same = this.alerts.findIndex(({ text }) => text === alert.text);
    if (same >= 0) this.alerts[same] = alert;
    else this.alerts.push(alert);
    const ofKind = this.alerts.filter(({ kind }) => kind === alert.kind);
    if (ofKind.length > mostOfAKind) this.dismiss(ofKind[0]!);
    this.alerts.sort((a, b) => kinds.indexOf(a.kind) - kinds.indexOf(b.kind));
  }

  dismiss(alert: Alert): void {
    this.alerts = this.alerts.filter(({ text }) => text !== alert.text);
  }

  /** Forgets the alerts whose cause has gone, and returns the most urgent of the rest. */
  next(): QueuedAlert | undefined {
    this.alerts = this.alerts.filter((alert) => !alert.isOver?.());
    return this.alerts[0];
  }
}
