apiVersion: v2
name: quorate
description: One datacenter of Quorate, a leaderless, replicated, wide-column database
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0" # the scale guard is a ValidatingAdmissionPolicy
