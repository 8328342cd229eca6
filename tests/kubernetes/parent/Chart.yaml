# The chart of an application, with Shoal as a dependency. The test copies Shoal's chart into `charts`.
apiVersion: v2
name: parent
version: 1.0.0
dependencies: [{name: shoal, version: "*", condition: shoal.enabled}]
