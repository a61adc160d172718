<?xml version="1.0" encoding="UTF-8"?>
<!-- The broker of an earlier Apache Kafka, as the source of a mirror. Nothing of it is shipped. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ottla.tests</groupId>
  <artifactId>kafka-release</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.12</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-reload4j</artifactId>
      <version>1.7.36</version>
    </dependency>
  </dependencies>
  <profiles>
    <!-- The client of ZooKeeper 3.4 cannot connect on Java 14 or later. -->
    <profile>
      <id>zookeeper</id>
      <activation>
        <property>
          <name>kafka.version</name>
          <value>2.1.1</value>
        </property>
      </activation>
      <dependencies>
        <dependency>
          <groupId>org.apache.zookeeper</groupId>
          <artifactId>zookeeper</artifactId>
          <version>3.5.9</version>
        </dependency>
      </dependencies>
    </profile>
    <!-- Kafka's own tests have a tiered storage in a local folder. -->
    <profile>
      <id>tiered</id>
      <activation>
        <property>
          <name>kafka.version</name>
          <value>3.7.2</value>
        </property>
      </activation>
      <dependencies>
        <dependency>
          <groupId>org.apache.kafka</groupId>
          <artifactId>kafka-storage</artifactId>
          <version>${kafka.version}</version>
          <classifier>test</classifier>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
