<?xml version="1.0" encoding="UTF-8"?>
<!-- Apache Cassandra's server. src/cassandra.rs sets the version. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorate</groupId>
  <artifactId>comparison</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.cassandra</groupId>
      <artifactId>cassandra-all</artifactId>
      <version>${cassandra.version}</version>
    </dependency>
  </dependencies>
  <profiles>
    <!-- 3.11 needs its Thrift classes to start and the Java driver for functions, but declares neither. -->
    <profile>
      <id>cassandra-3</id>
      <activation>
        <property>
          <name>cassandra.version</name>
          <value>3.11.19</value>
        </property>
      </activation>
      <dependencies>
        <dependency>
          <groupId>org.apache.cassandra</groupId>
          <artifactId>cassandra-thrift</artifactId>
          <version>${cassandra.version}</version>
        </dependency>
        <dependency>
          <groupId>com.datastax.cassandra</groupId>
          <artifactId>cassandra-driver-core</artifactId>
          <version>3.0.1</version>
          <classifier>shaded</classifier>
          <exclusions>
            <exclusion>
              <groupId>*</groupId>
              <artifactId>*</artifactId>
            </exclusion>
          </exclusions>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
